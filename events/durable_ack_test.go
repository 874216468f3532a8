package events

import (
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
