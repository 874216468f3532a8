package failover

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

type key string

// detached is a context that only has the values of another, as programs made it before there was
// context.WithoutCancel.
type detached struct {
	context.Context
	values context.Context
}

func (d detached) Value(key any) any { return d.values.Value(key) }

// TestDeadlines: calls share their ends, no call ends early or much too late, and all see what
// their callers gave them.
func TestDeadlines(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var d deadlines
		timers := map[context.Context]bool{}
		for i := range 1000 {
			length := 10 * time.Second
			if i%2 == 0 {
				length = 750 * time.Millisecond
			}
			limit := time.Now().Add(length)
			own := context.WithValue(context.Background(), key("who"), i)
			var seen [2]time.Duration
			for j, parent := range []context.Context{context.Background(), own} {
				ctx, cancel := d.bound(parent, time.Now(), limit)
				defer cancel()
				if parent != own {
					timers[ctx] = true
				} else if ctx.Value(key("who")) != i {
					t.Errorf("got value %v, want %d", ctx.Value(key("who")), i)
				}
				end, _ := ctx.Deadline()
				if seen[j] = end.Sub(limit); seen[j] < 0 || seen[j] > length/sharing {
					t.Errorf("a call of %v ends %v after its time", length, seen[j])
				}
				if child, stop := context.WithCancel(ctx); i < 2 { // it takes no goroutine, which would outlive the bubble
					go func() {
						<-child.Done()
						if !errors.Is(child.Err(), context.DeadlineExceeded) {
							t.Errorf("got %v, want the end of its time", child.Err())
						}
						stop()
					}()
				} else {
					stop()
				}
			}
			time.Sleep(time.Millisecond)
		}
		if len(timers) > 60 {
			t.Errorf("%d timers for 1,000 calls within a second", len(timers))
		}

		gone, leave := context.WithCancelCause(context.Background())
		leave(errors.New("the user has gone"))
		late, end := d.bound(detached{context.Background(), gone}, time.Now(), time.Now().Add(time.Second))
		defer end()
		time.Sleep(2 * time.Second)
		if err := context.Cause(late); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a call that was detached from its user's: got %v, want the end of its time", err)
		}

		ctx, cancel := context.WithCancel(t.Context())
		ctx, stop := d.bound(ctx, time.Now(), time.Now().Add(time.Second))
		defer stop()
		cancel()
		if !errors.Is(ctx.Err(), context.Canceled) {
			t.Errorf("a caller who gives up: got %v", ctx.Err())
		}
		time.Sleep(time.Minute)
	})
}

// Callers whose contexts end together share a timer, too.  They see their own values alone, and
// nobody else ends with them.
func TestDeadlinesOfOneContext(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var d deadlines
		bound := func(ctx context.Context) context.Context {
			ctx, cancel := d.bound(ctx, time.Now(), time.Now().Add(time.Second))
			t.Cleanup(cancel)
			return ctx
		}
		worker, stop := context.WithCancelCause(t.Context())
		for range fewCalls {
			bound(worker)
		}
		first := bound(context.WithValue(worker, key("who"), "first"))
		second := bound(worker)
		other := bound(t.Context())
		if first.Done() != second.Done() {
			t.Error("two calls of one worker have a timer each")
		}
		if got := second.Value(key("who")); got != nil || first.Value(key("who")) != "first" {
			t.Errorf("got values %v and %v, want that of the first call there alone", first.Value(key("who")), got)
		}
		near, cancel := context.WithTimeout(worker, time.Second+time.Millisecond)
		defer cancel()
		if end, _ := bound(near).Deadline(); time.Until(end) != time.Second {
			t.Errorf("a caller with little more time: the attempt has %v, want 1s", time.Until(end))
		}
		why := errors.New("the worker stops")
		stop(why)
		for _, ctx := range []context.Context{first, second, bound(worker)} {
			if ctx.Err() != context.Canceled || context.Cause(ctx) != why {
				t.Errorf("when the worker has stopped: got %v, because of %v", ctx.Err(), context.Cause(ctx))
			}
		}
		if other.Err() != nil {
			t.Errorf("another caller: got %v", other.Err())
		}
	})
}
