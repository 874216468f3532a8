package cluster

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// wallClock is the wall clock of a node, which is wrong by what the test stores.
type wallClock struct{ atomic.Int64 }

func (c *wallClock) now() time.Time { return time.Now().Add(time.Duration(c.Load())) }

// keptForAnHour makes a topic with one event that a wrong clock could delete.
func keptForAnHour(t *testing.T, n *Node) {
	t.Helper()
	apply(t, n, fsm.Command{Kind: fsm.KindPutTopic, Name: "t", Limits: fsm.Limits{Age: time.Hour}})
	publish(t, n, "t", "first")
}

// wantUnharmed publishes an event, and checks its timestamp and that no event is gone.
func wantUnharmed(t *testing.T, n *Node, off time.Duration) {
	t.Helper()
	before := time.Now()
	number := publish(t, n, "t", "next")
	after := time.Now()
	events, err := n.ReadEvents(t.Context(), "t", number, 100)
	if err != nil || len(events) == 0 {
		t.Fatalf("read event %d: got %v, %v", number, events, err)
	}
	if at := time.Unix(0, events[0].Time).Add(-off); at.Before(before.Add(-time.Minute)) || at.After(after.Add(time.Minute)) {
		t.Errorf("the timestamp is off by %v, want %v", at.Sub(before)+off, off)
	}
	if topic, _ := n.LocalView().Topic("t"); topic.First != 1 {
		t.Errorf("the events before %d were deleted early", topic.First)
	}
}

func TestClockJumpsWhileLeading(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		var wall wallClock
		n := newCluster(t, 1, func(_ int, o *Options) { o.wall = wall.now })[0]
		keptForAnHour(t, n)
		wall.Store(int64(year))
		wantUnharmed(t, n, 0)
	})
}

func TestNodeWithWrongClockIsElected(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		var walls [3]wallClock
		nodes := newCluster(t, 3, func(i int, o *Options) { o.wall = walls[i].now })
		keptForAnHour(t, nodes[0])
		next := 0
		if leaderOf(t, nodes...) == nodes[0] {
			next = 1
		}
		walls[next].Store(int64(48 * time.Hour))
		eventually(t, "the node with the wrong clock leads", func() error {
			if nodes[next].leadership.isLeader() {
				return nil
			}
			return errors.Join(errors.New("another node leads"), nodes[next].TransferLeadership(t.Context(), nodes[next].ID()))
		})
		wantUnharmed(t, nodes[next], 0)
	})
}

// The only node starts with a clock that is far ahead, and later with the right one.
func TestClockAheadAtStartIsHealed(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		var wall wallClock
		n := newCluster(t, 1, func(_ int, o *Options) { o.wall = wall.now })[0]
		keptForAnHour(t, n)
		for _, off := range []time.Duration{year, 0} {
			n.Close()
			wall.Store(int64(off))
			n = reopen(t, n)
			waitServing(t, n)
			wantUnharmed(t, n, year)
		}

		// This is what the timekeeper does when the hold is over.
		leading, err := n.leadership.term()
		if err == nil {
			err = leading.stepClock(t.Context(), -year)
		}
		if err != nil {
			t.Fatal(err)
		}
		wantUnharmed(t, n, 0)
		apply(t, n, fsm.Command{Kind: fsm.KindPutTopic, Name: "t", Limits: fsm.Limits{Age: time.Millisecond}})
		eventually(t, "retention works again", func() error {
			if topic, _ := n.LocalView().Topic("t"); topic.First <= topic.Last {
				return fmt.Errorf("events %d to %d are left", topic.First, topic.Last)
			}
			return nil
		})
	})
}
