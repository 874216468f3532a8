package broker_test

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/events/broker"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// appendMany appends n events, whose messages are their offsets in a new topic.
func appendMany(t *testing.T, c *events.Client, n int) {
	t.Helper()
	list := make([]events.NewEvent, n)
	for i := range list {
		list[i].Message = i + 1
	}
	for batch := range slices.Chunk(list, protocol.MaxPublishEvents) {
		mustAppend(t, c, "t", batch...)
	}
}

// wantDead checks the number of events in the dead-letter topic of the subscription x.
func wantDead(t *testing.T, s *broker.Standalone, want uint64) {
	t.Helper()
	if dead, _ := s.LocalView().Topic("dead.t.x"); dead.Last != want {
		t.Errorf("got %d events in the dead-letter topic, want %d", dead.Last, want)
	}
}

// consume passes events to handle until none comes for a minute, and acknowledges those for which
// it returns true.
func consume(t *testing.T, s *events.DurableSubscription, handle func(events.Event) bool) {
	for {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		e, err := s.Next(ctx)
		cancel()
		if err != nil {
			return
		}
		if handle(e) {
			if err := s.Ack(t.Context(), e); err != nil {
				t.Error(err)
			}
		}
	}
}

// TestPrefetchIsNoAttempt: an event that hangs the program does not take those behind it to the
// dead-letter topic, whether it is the first one or comes when the client prefetches many.
func TestPrefetchIsNoAttempt(t *testing.T) {
	t.Parallel()
	for _, hangs := range []uint64{1, 10} {
		inVirtualTime(t, func(t *testing.T, c *events.Client, s *broker.Standalone, _ *fakeNet) {
			mustCreate(t, c, "t", events.TopicOptions{})
			appendMany(t, c, 20)
			sub := mustSubscribeDurable(t, c, "x", events.DurableOptions{From: 1, AckWait: time.Second, Tries: 2})
			defer sub.Close()
			seen := map[uint64]int{}
			consume(t, sub, func(e events.Event) bool {
				if seen[e.Number]++; e.Number == hangs {
					time.Sleep(4 * time.Second)
				}
				return e.Number != hangs
			})
			if len(seen) != 20 || seen[hangs] != 2 {
				t.Errorf("got deliveries %v, want all 20 events, and event %d twice", seen, hangs)
			}
			wantDead(t, s, 1)
		})
	}
}

// legacySubscriber speaks the protocol of clients that send no receipts.
type legacySubscriber struct {
	t *testing.T
	*core.Proxy
	key string
}

func openLegacy(t *testing.T, net *fakeNet, tries int) *legacySubscriber {
	t.Helper()
	p := core.NewProxy(nodeURI, core.ProxyOptions{Dial: net.Dial})
	var opened struct{ Key string }
	if err := p.Call(t.Context(), "open_subscription", &opened, "t", "x", map[string]any{"from": 1, "ack_wait": 4, "tries": tries}, []byte{}); err != nil {
		t.Fatal(err)
	}
	return &legacySubscriber{t, p, opened.Key}
}

func (l *legacySubscriber) poll(most int, buffered ...uint64) (offsets []uint64) {
	l.t.Helper()
	var answer []byte
	if err := l.Call(l.t.Context(), "next_events", &answer, l.key, most, protocol.AppendRanges(nil, protocol.RangesOf(buffered)), 0.1); err != nil {
		l.t.Fatal(err)
	}
	for rest := answer[1:]; len(rest) > 0; {
		e, n, err := fsm.ParseEvent(rest)
		if err != nil || n == 0 {
			l.t.Fatalf("event of %d bytes: %v", n, err)
		}
		offsets, rest = append(offsets, e.Number), rest[n:]
	}
	return offsets
}

// TestLegacyPrefetchIsNoAttempt: such a client drops its buffer when the program hangs, before or
// after the node's deadline.
func TestLegacyPrefetchIsNoAttempt(t *testing.T) {
	t.Parallel()
	for _, hang := range []time.Duration{3 * time.Second, time.Minute} {
		inVirtualTime(t, func(t *testing.T, c *events.Client, s *broker.Standalone, net *fakeNet) {
			mustCreate(t, c, "t", events.TopicOptions{})
			appendMany(t, c, 3)
			l := openLegacy(t, net, 1)
			defer l.Close()
			l.poll(10)
			l.poll(0, 2, 3)
			time.Sleep(hang)
			l.poll(0)
			time.Sleep(time.Minute)
			if got := l.poll(10); !slices.Equal(got, []uint64{2, 3}) {
				t.Errorf("after a hang of %v: got %v, want 2 3", hang, got)
			}
			wantDead(t, s, 1)
		})
	}
}

// TestLeavingIsNoAttempt: subscribers that close, or are gone when the node answers, use up no
// attempt of an event that their programs did not receive.
func TestLeavingIsNoAttempt(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T, c *events.Client, s *broker.Standalone, net *fakeNet) {
		mustCreate(t, c, "t", events.TopicOptions{})
		appendMany(t, c, 12)
		gone := openLegacy(t, net, 1)
		gone.poll(1)
		gone.Close()
		synctest.Wait()
		for first := uint64(1); first <= 12; first += 3 {
			sub := mustSubscribeDurable(t, c, "x", events.DurableOptions{})
			got, list := take(t, sub, 3)
			if want := []uint64{first, first + 1, first + 2}; !slices.Equal(got, want) {
				t.Errorf("got %v, want %v", got, want)
			}
			if err := sub.Ack(t.Context(), list...); err != nil {
				t.Fatal(err)
			}
			sub.Close()
		}
		wantDead(t, s, 0)
	})
}

// TestWorkersShareBacklog: with default options no worker keeps events that others could handle,
// also if it has prefetched many while the work was quick.
func TestWorkersShareBacklog(t *testing.T) {
	t.Parallel()
	for _, quick := range []int{0, 30} {
		inVirtualTime(t, func(t *testing.T, c *events.Client, _ *broker.Standalone, _ *fakeNet) {
			mustCreate(t, c, "t", events.TopicOptions{})
			appendMany(t, c, quick+12)
			var done [3]int
			var workers sync.WaitGroup
			for i := range done {
				sub := mustSubscribeDurable(t, c, "x", events.DurableOptions{From: 1})
				defer sub.Close()
				workers.Go(func() {
					consume(t, sub, func(e events.Event) bool {
						if e.Number > uint64(quick) {
							time.Sleep(10 * time.Second)
							done[i]++
						}
						return true
					})
				})
				synctest.Wait()
			}
			workers.Wait()
			if done != [3]int{4, 4, 4} {
				t.Errorf("after %d quick jobs: got %v slow jobs by each worker, want 4", quick, done)
			}
		})
	}
}

// TestScatteredFailures: events that are never acknowledged do not stop the others, however they
// are spread, and a new leader goes on with them.
func TestScatteredFailures(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T, c *events.Client, _ *broker.Standalone, net *fakeNet) {
		mustCreate(t, c, "t", events.TopicOptions{})
		appendMany(t, c, 1400)
		sub := mustSubscribeDurable(t, c, "x", events.DurableOptions{From: 1, AckWait: time.Hour})
		for first := uint64(1); first < 1400; first += 100 {
			_, list := take(t, sub, 100)
			if err := sub.Ack(t.Context(), slices.DeleteFunc(list, func(e events.Event) bool { return e.Number%2 == 1 })...); err != nil {
				t.Fatal(err)
			}
		}
		sub.Close()
		net.broker.StepDown()
		sub = mustSubscribeDurable(t, c, "x", events.DurableOptions{})
		defer sub.Close()
		if got, _ := take(t, sub, 700); got[0] != 1 || got[699] != 1399 {
			t.Errorf("got events %d to %d, want 1 to 1399", got[0], got[699])
		}
	})
}

// A new or restored cluster of release 0.10 sends no token until its log format has risen.
func TestSubscriberWaitsForToken(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T, _ *events.Client, _ *broker.Standalone, net *fakeNet) {
		rises := time.Now().Add(15 * time.Second)
		old := net.broker.Servant()
		method := func(methods []expose.Method, name string) *expose.Method {
			return &methods[slices.IndexFunc(methods, func(m expose.Method) bool { return m.Name == name })]
		}
		var sessions atomic.Int64
		open, leave := method(old.Methods, "open_subscription").Func, method(old.Methods, "leave_subscription").Func
		method(old.Methods, "open_subscription").Func = func(ctx context.Context, args []any) (any, error) {
			sessions.Add(1)
			reply, err := open(ctx, args)
			if err == nil && time.Now().Before(rises) {
				delete(reply.(map[string]any), "group")
			}
			return reply, err
		}
		method(old.Methods, "leave_subscription").Func = func(ctx context.Context, args []any) (any, error) {
			sessions.Add(-1)
			return leave(ctx, args)
		}
		defer net.Serve("old:9090", old).Cut()
		follower := net.broker.Servant()
		method(follower.Methods, "open_subscription").Func = func(context.Context, []any) (any, error) {
			return map[string]any{"leader": "old:9090"}, nil
		}
		defer net.Serve("follower:9090", follower).Cut()
		c := net.client("old:9090", "follower:9090")
		defer c.Close()
		mustCreate(t, c, "t", events.TopicOptions{})
		appendMany(t, c, 1)
		_, err := c.SubscribeDurable(t.Context(), "t", "x", events.DurableOptions{From: 1})
		if err == nil || !strings.Contains(err.Error(), "log format is too old") {
			t.Fatalf("before the format rises: got %v, want an error that names the cause", err)
		}
		sub := mustSubscribeDurable(t, c, "x", events.DurableOptions{From: 1})
		defer sub.Close()
		e, err := sub.Next(t.Context())
		if early := time.Until(rises); err != nil || e.Attempt != 1 || early > 0 {
			t.Errorf("got %+v, %v, %v before the format rises, want the first attempt after it", e, err, early)
		}
		if got := sessions.Load(); got != 1 {
			t.Errorf("got %d sessions at the leader, want 1", got)
		}
	})
}
