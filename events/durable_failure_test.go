package events

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
)

func mustNext(t *testing.T, s *DurableSubscription) Event {
	t.Helper()
	e, ok := nextWithin(t, s, 48*time.Hour)
	if !ok {
		t.Fatal("got no event")
	}
	return e
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// wantElapsed fails unless about that much time has passed since start.
func wantElapsed(t *testing.T, start time.Time, want time.Duration) {
	t.Helper()
	if got := time.Since(start); got < want || got > want+time.Second {
		t.Errorf("got the job after %v, want %v", got, want)
	}
}

func TestFailBacksOffUntilTheJobIsALetter(t *testing.T) {
	t.Parallel()
	for backoff, delays := range map[time.Duration][]time.Duration{
		0:                {time.Second, 2 * time.Second, 4 * time.Second},
		2 * time.Minute:  {2 * time.Minute, 4 * time.Minute, 5 * time.Minute},
		10 * time.Minute: {10 * time.Minute, 10 * time.Minute, 10 * time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			c, _ := startBroker(t)
			mustAppend(t, c, NewEvent{ID: "order-17", Message: 1})
			s := worker(t, c, DurableOptions{Tries: 4, Backoff: backoff})
			job := mustNext(t, s)
			for _, delay := range delays {
				start := time.Now()
				must(t, s.Fail(t.Context(), job, errors.New("an earlier error")))
				job = mustNext(t, s)
				wantElapsed(t, start, delay)
			}
			must(t, s.Fail(t.Context(), job, errors.New("the last error")))
			dead, err := c.ReadOne(t.Context(), "dead.t.g", 1)
			must(t, err)
			if want := (DeadLetter{ID: "order-17", Attempts: 4, Error: "the last error"}); dead.Letter == nil || *dead.Letter != want {
				t.Errorf("got the letter %+v, want %+v", dead.Letter, want)
			}
		})
	}
}

func TestRejectAndRequeue(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, _ := startBroker(t)
		mustAppend(t, c, NewEvent{ID: "order-17", Key: "book", Message: 1})
		s := worker(t, c, DurableOptions{})
		must(t, s.Reject(t.Context(), mustNext(t, s), errors.New("\xff"+strings.Repeat("long ", 1<<20))))

		audit, err := c.SubscribeDurable(t.Context(), "dead.t.g", "audit", DurableOptions{From: 1})
		must(t, err)
		letter := mustNext(t, audit).Letter
		if letter == nil || letter.Attempts != 1 || !strings.Contains(letter.Error, "long") || len(letter.Error) > protocol.MaxErrorBytes {
			t.Fatalf("got the letter %.100v, want one attempt and a bounded error", letter)
		}

		for _, want := range []Requeued{{Jobs: 1}, {Earlier: 1}} {
			if got, err := c.Requeue(t.Context(), "t", "g", ""); got != want || err != nil {
				t.Errorf("Requeue: got %+v, %v, want %+v", got, err, want)
			}
		}
		job := mustNext(t, s)
		if job.ID != "order-17" || job.Key != "book" || job.Attempt != 1 || job.Letter != nil {
			t.Errorf("got %+v, want the job in its first attempt", job)
		}
		must(t, s.Ack(t.Context(), job))
		if _, again := nextWithin(t, s, time.Hour); again {
			t.Error("the job came twice")
		}
	})
}

func TestAppendWithADelay(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, _ := startBroker(t)
		must(t, c.ReplaceTopicOptions(t.Context(), "t", TopicOptions{Keep: 2 * time.Hour}))
		for _, delay := range []time.Duration{-1, 3 * time.Hour} {
			if _, err := c.Append(t.Context(), "t", NewEvent{Delay: delay}); core.OutcomeOf(err) != core.CallNotExecuted {
				t.Errorf("a delay of %v: got %v, want a refusal", delay, err)
			}
		}
		s, start := worker(t, c, DurableOptions{}), time.Now()
		last, err := c.Append(t.Context(), "t", NewEvent{ID: "later", Delay: time.Hour}, NewEvent{ID: "now"})
		if last != 2 || err != nil {
			t.Fatalf("got the offset %d, %v, want 2", last, err)
		}
		for _, delay := range []time.Duration{0, time.Hour} {
			job := mustNext(t, s)
			wantElapsed(t, start, delay)
			must(t, s.Ack(t.Context(), job))
		}
	})
}
