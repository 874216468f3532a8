package events

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events/broker"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// runBroker runs the broker of a cluster with that id, which has the topic t and its group g.
func runBroker(t *testing.T, id string) *broker.Broker {
	t.Helper()
	b := broker.New(broker.Options{})
	s := broker.NewStandalone(b.Changes)
	_, err := s.Apply(t.Context(), fsm.Command{Kind: fsm.KindInit, ClusterID: id})
	must(t, err)
	var running sync.WaitGroup
	running.Go(func() { b.Run(t.Context(), s) })
	t.Cleanup(running.Wait)
	for !b.Running() {
		time.Sleep(time.Millisecond)
	}
	f := newFakeNet(t)
	f.Serve("n1:9090", b.Servant())
	c := f.client("n1:9090")
	must(t, c.CreateTopic(t.Context(), "t", TopicOptions{}))
	must(t, worker(t, c, DurableOptions{}).Close())
	mustAppend(t, c, NewEvent{ID: "job of " + id})
	return b
}

// TestAckAfterAnOutage: a job that ends in an outage is acknowledged afterwards, but not in a restored
// cluster, which has another job at its offset.
func TestAckAfterAnOutage(t *testing.T) {
	t.Parallel()
	for _, restored := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			b, f := runBroker(t, "c-1"), newFakeNet(t)
			node := f.Serve("n1:9090", b.Servant())
			s := worker(t, f.client("n1:9090"), DurableOptions{})
			job := mustNext(t, s)
			node.Cut()
			if err := s.Ack(t.Context(), job); err == nil {
				t.Fatal("Ack has returned nil without a commit")
			}
			time.Sleep(5 * time.Minute)

			if restored {
				b = runBroker(t, "c-2")
			}
			f.Serve("n1:9090", b.Servant())
			next, got := nextWithin(t, s, 2*time.Minute)
			if got != restored || (restored && next.ID != "job of c-2") {
				t.Fatalf("restored is %v: got the job %q", restored, next.ID)
			}
			if !restored {
				return
			}
			for _, err := range []error{s.Ack(t.Context(), job), s.Extend(t.Context(), job), s.Reject(t.Context(), job, nil)} {
				if !errors.Is(err, ErrNotHeld) {
					t.Errorf("a job from before the restore: got %v, want ErrNotHeld", err)
				}
			}
			must(t, s.Extend(t.Context(), next))
		})
	}
}

// TestFailureAfterAnOutage: the failure of a job in an outage is reported afterwards, but not to a
// restored cluster.
func TestFailureAfterAnOutage(t *testing.T) {
	t.Parallel()
	type ending func(*DurableSubscription, context.Context, Event, error) error
	for _, test := range []struct {
		name        string
		end         ending
		tries       int
		restored    bool
		wantAttempt int // the attempt number delivered after the backoff; zero for no delivery
	}{
		{name: "fail", end: (*DurableSubscription).Fail, wantAttempt: 2},
		{name: "last attempt", end: (*DurableSubscription).Fail, tries: 1},
		{name: "reject", end: (*DurableSubscription).Reject},
		{name: "restored", end: (*DurableSubscription).Reject, restored: true},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, f := runBroker(t, "c-1"), newFakeNet(t)
				node, c := f.Serve("n1:9090", b.Servant()), f.client("n1:9090")
				s := worker(t, c, DurableOptions{AckWait: time.Hour, Tries: test.tries, Backoff: 2 * time.Minute})
				job := mustNext(t, s)
				node.Cut()
				if err := test.end(s, t.Context(), job, errors.New("no such customer")); err == nil {
					t.Fatal("got nil without a commit")
				}
				time.Sleep(5 * time.Minute)

				if test.restored {
					b = runBroker(t, "c-2")
				}
				f.Serve("n1:9090", b.Servant())
				if _, got := nextWithin(t, s, time.Minute); got != test.restored {
					t.Fatalf("got a job within the backoff: %v", got)
				}
				if test.restored {
					return
				}
				if next, _ := nextWithin(t, s, 5*time.Minute); next.Attempt != test.wantAttempt {
					t.Fatalf("got attempt %d, want %d", next.Attempt, test.wantAttempt)
				}
				if test.wantAttempt == 0 {
					dead, err := c.ReadOne(t.Context(), "dead.t.g", 1)
					must(t, err)
					if dead.Letter == nil || dead.Letter.Error != "no such customer" {
						t.Errorf("got the letter %+v, want the error of the job", dead.Letter)
					}
				}
			})
		})
	}
}

// TestExtendInAnOutage: Extend fails for an outage only if the subscriber does not hold the job by itself.
func TestExtendInAnOutage(t *testing.T) {
	t.Parallel()
	for _, ackWait := range []time.Duration{0, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			b, f := runBroker(t, "c-1"), newFakeNet(t)
			node := f.Serve("n1:9090", b.Servant())
			s := worker(t, f.client("n1:9090"), DurableOptions{AckWait: ackWait})
			for job, err := range s.All(t.Context()) {
				must(t, err)
				node.Cut()
				start := time.Now()
				for range 3 {
					if err := s.Extend(t.Context(), job); (err == nil) != (ackWait == 0) {
						t.Fatalf("AckWait is %v: got %v", ackWait, err)
					}
				}
				if waited := time.Since(start); ackWait == 0 && waited > ackTimeout {
					t.Errorf("the job has waited for %v, want only its first Extend to wait", waited)
				}
				f.Serve("n1:9090", b.Servant())
				time.Sleep(time.Minute)
				must(t, s.Extend(t.Context(), job))
				must(t, s.Ack(t.Context(), job))
				break
			}
		})
	}
}
