package broker

import (
	"context"
	"reflect"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// slowListener works on each event for as many seconds as its message says. Like a stock listener, it
// goes on when its caller has gone.
type slowListener struct {
	mu       sync.Mutex // guards what follows
	running  int
	overlaps int
	stored   []int64
}

const (
	slowListenerURI = "PYRO:" + ObjectID + "@slow:1"
	stopTimeout     = 20 * time.Second // the time that package server gives a stopping broker
)

// subscribeSlowListener subscribes a listener to the topic "t" at a node, which then owns it.
func subscribeSlowListener(c *FakeCluster, node string) *slowListener {
	l := &slowListener{}
	c.Net.Serve("slow:1", &expose.Servant{Class: "Listener", Methods: []expose.Method{{Name: "event", Params: []expose.Param{{Name: "event"}}, Func: l.event}}})
	c.Node(node).MustCall("subscribe", "t", slowListenerURI)
	return l
}

func (l *slowListener) event(_ context.Context, args []any) (any, error) {
	var seconds int64
	if err := python.Convert(&seconds, args[0].(map[string]any)["msg"]); err != nil {
		return nil, err
	}
	l.mu.Lock()
	l.overlaps += l.running
	l.running++
	l.mu.Unlock()
	time.Sleep(time.Duration(seconds) * time.Second)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.running--
	l.stored = append(l.stored, seconds)
	return nil, nil
}

func (l *slowListener) want(t *testing.T, want ...int64) {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	if !reflect.DeepEqual(l.stored, want) || l.overlaps > 0 {
		t.Errorf("the listener has stored %v with %d overlapping calls, want %v and none", l.stored, l.overlaps, want)
	}
}

func (n *FakeNode) publishAll(messages ...int64) {
	for _, message := range messages {
		n.MustCall("publish", "t", message)
	}
	time.Sleep(100 * time.Millisecond)
}

// terminate stops a node in the background, as SIGTERM does. The channel gets the time that this took.
func (n *FakeNode) terminate() <-chan time.Duration {
	took := make(chan time.Duration, 1)
	go func() {
		start := time.Now()
		ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
		defer cancel()
		n.Broker.HandOver(ctx)
		n.Broker.Drain(ctx)
		n.SetSilent(true)
		n.Stop()
		took <- time.Since(start)
	}()
	time.Sleep(100 * time.Millisecond)
	return took
}

func (c *FakeCluster) slowListenersOwner() string {
	sub, _ := c.State.View().Subscriber(slowListenerURI)
	return sub.Owner
}

func TestStoppingNodeFinishesItsListener(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ before, finished []int64 }{
		"idle":             {},
		"a running call":   {[]int64{18}, []int64{18}},
		"queued events":    {[]int64{4, 3, 2, 5}, []int64{4, 3, 2, 5}},
		"a longer backlog": {[]int64{7, 8, 9}, []int64{7, 8}}, // the last would outlast the node
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := NewFakeCluster(t, "a", "b", "c")
				l := subscribeSlowListener(c, "b")
				c.Node("a").publishAll(tt.before...)
				stopped := c.Node("b").terminate()
				c.Node("a").publishAll(0)
				time.Sleep(2 * time.Second)
				c.Node("c").publishAll(1)
				if took := <-stopped; took >= stopTimeout {
					t.Errorf("the node has waited for %v, which is its limit", took)
				}
				time.Sleep(4 * time.Second)
				l.want(t, slices.Concat(tt.finished, []int64{0, 1})...)
			})
		})
	}
}

func TestNewOwnerKeepsMoreEventsThanTheQueueHolds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := NewFakeCluster(t, "a", "b", "c")
		l := subscribeSlowListener(c, "b")
		c.Node("a").publishAll(5)
		c.Node("b").terminate()
		quick := make([]int64, 2*protocol.DefaultQueue)
		c.Node("a").publishAll(quick...)
		time.Sleep(10 * time.Second)
		l.mu.Lock()
		defer l.mu.Unlock()
		if len(l.stored) != 1+len(quick) {
			t.Errorf("the listener has got %d events, want %d", len(l.stored), 1+len(quick))
		}
	})
}

func TestMoveLetsNoPublisherPastABlockingQueue(t *testing.T) {
	t.Parallel()
	q := newQueue(protocol.Block, protocol.DefaultQueue, func(dropReason, int) {})
	q.setWide(true)
	for range protocol.DefaultQueue {
		q.put(newRouted(protocol.Event{Topic: "t"}))
	}
	if !q.isFull() {
		t.Error("publishers do not wait")
	}
}

func TestListenerMovesTwiceDuringACall(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := NewFakeCluster(t, "z", "b", "c")
		l := subscribeSlowListener(c, "b")
		c.Node("z").publishAll(4, 2)
		c.Node("b").terminate()
		c.Node("z").publishAll(3)
		c.Node(c.slowListenersOwner()).terminate()
		c.Node("z").publishAll(0)
		time.Sleep(time.Minute)
		l.want(t, 4, 2, 3, 0)
	})
}

func TestNewOwnerWaitsForTheCallOfARemovedNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := NewFakeCluster(t, "a", "b", "c")
		l := subscribeSlowListener(c, "b")
		c.Node("a").publishAll(4)
		if _, err := c.Apply(fsm.Command{Kind: fsm.KindRemoveNode, Node: fsm.Node{ID: "b"}}); err != nil {
			t.Fatal(err)
		}
		c.Node("b").SetSilent(true)
		time.Sleep(time.Second)
		c.Node("a").publishAll(0)
		time.Sleep(10 * time.Second)
		l.want(t, 4, 0)
	})
}

func TestLastNodeWaitsOnlyForTheRunningCall(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := NewFakeCluster(t, "a")
		l := subscribeSlowListener(c, "a")
		c.Node("a").publishAll(1, 6, 2, 3)
		<-c.Node("a").terminate()
		l.want(t, 1, 6)
	})
}

func TestNewSubscriptionGetsPastACallThatHangs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := NewFakeCluster(t, "a", "b", "z")
		a, b, l := c.Node("a"), c.Node("b"), newListener(t, c.Net)
		l.hold = make(chan struct{})
		c.Node("z").MustCall("subscribe", "t", l.proxy())
		a.publishAll(1)
		l.mu.Lock()
		l.hold = nil
		l.mu.Unlock()
		a.MustCall("unsubscribe", "t", l.proxy())
		a.MustCall("subscribe", "t", l.proxy())
		a.publishAll(2)
		l.await(t, int64(2))

		// The call that hangs does not delay a later move.
		a.terminate()
		time.Sleep(time.Second)
		b.publishAll(3)
		l.await(t, int64(2), "lost -1", int64(3))
	})
}

func TestNewOwnerDoesNotWaitForADeadNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := NewFakeCluster(t, "a", "b")
		l := newListener(t, c.Net)
		l.hold = make(chan struct{})
		c.Node("b").MustCall("subscribe", "t", l.proxy())
		c.Node("a").publishAll(1)
		c.Node("b").Broker.HandOver(t.Context())
		c.awaitRefreshed() // An event that crosses the assignment is lost.
		c.Node("a").publishAll(2)
		time.Sleep(2 * time.Second)
		close(l.hold)
		c.Node("b").SetSilent(true)
		time.Sleep(2 * time.Second)
		if got := l.heard(); !slices.Contains(got, any(int64(2))) {
			t.Errorf("the listener has heard %v, want the event for the new owner too", got)
		}
	})
}

func TestStoppingNodeDoesNotWaitForADeadListener(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := NewFakeCluster(t, "a", "b")
		c.Node("b").MustCall("subscribe", "t", slowListenerURI)
		c.Node("a").publishAll(1, 2)
		if took := <-c.Node("b").terminate(); took > handOverTimeout {
			t.Errorf("the node has waited for %v", took)
		}
	})
}

func TestListenerLeavesANodeWhoseDiskHangs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := NewFakeCluster(t, "a", "b", "c")
		l := subscribeSlowListener(c, "b")
		c.Node("a").publishAll(12)
		c.Node("b").setHangs(true)
		time.Sleep(8 * time.Second)
		c.Node("c").publishAll(1)
		c.Node("b").publishAll(2) // Stock publishers stay with the node.
		time.Sleep(10 * time.Second)
		l.want(t, 12, 1, 2)

		c.Node("b").setHangs(false)
		time.Sleep(5 * time.Second)
		c.Node("a").publishAll(0)
		l.want(t, 12, 1, 2, 0)
	})
}

func TestNodeWhoseDiskHangsLosesNoEvents(t *testing.T) {
	t.Parallel()
	messages := []int64{30, 1, 2, 3, 4, 5, 6, 7, 8, 9, 0, 10}
	for _, kind := range []string{"ordinary", "durable"} {
		for _, outage := range []time.Duration{4500 * time.Millisecond, 8 * time.Second, time.Hour} {
			t.Run(kind+" "+outage.String(), func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					c := NewFakeCluster(t, "a", "b", "c")
					if kind == "durable" {
						c.Node("a").MustCall("create_topic", "t")
					}
					l := subscribeSlowListener(c, "b")
					c.Node("a").publishAll(0)
					time.Sleep(time.Second)
					c.Node("b").setHangs(true)
					defer time.AfterFunc(outage, func() { c.Node("b").setHangs(false) }).Stop()
					for _, message := range messages {
						c.Node("a").publishAll(message)
						time.Sleep(time.Second)
					}
					time.Sleep(2 * time.Minute)
					l.want(t, append([]int64{0}, messages...)...)
				})
			})
		}
	}
}

func TestMoveBringsNoEventsFromBeforeTheSubscription(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := NewFakeCluster(t, "a", "b", "c")
		a, l := c.Node("a"), newListener(t, c.Net)
		a.MustCall("create_topic", "orders")
		subscribeSlowListener(c, "b") // keeps b running while l moves
		c.Node("b").MustCall("subscribe", "news", l.proxy())
		other := "PYRO:" + ObjectID + "@other:1"
		a.MustCall("subscribe", "orders", other)
		a.MustCall("publish", "orders", "before")
		time.Sleep(time.Second)
		c.Node("b").MustCall("subscribe", "orders", l.proxy())
		a.publishAll(5)
		c.Node("b").terminate()
		a.MustCall("publish", "orders", "after")
		l.await(t, "lost -1", "after")
	})
}

// The nodes apply a move at different times, and events are published in between.
func TestEventsAroundAMoveArrive(t *testing.T) {
	t.Parallel()
	for _, at := range []string{"old", "new"} {
		t.Run("published at the "+at+" owner", func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := NewFakeCluster(t, "old", "new")
				l := subscribeSlowListener(c, "old")
				c.Node("new").setHangs(true)
				time.AfterFunc(50*time.Millisecond, func() { c.Node("new").setHangs(false) })
				c.Node("old").Broker.HandOver(t.Context())
				c.Node(at).MustCall("publish", "t", int64(1))
				time.Sleep(5 * time.Second)
				l.want(t, 1)
			})
		})
	}
}

// stallOwner makes the disk of the slow listener's node hang until the listener has moved.
func (c *FakeCluster) stallOwner() {
	owner := c.Node(c.slowListenersOwner())
	owner.setHangs(true)
	time.Sleep(8 * time.Second)
	owner.setHangs(false)
	time.Sleep(2 * time.Second)
}

func TestLongBacklogSurvivesTwoMoves(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		nodes      []string
		secondMove func(c *FakeCluster)
	}{
		"to a third node": {[]string{"a", "b", "c", "d", "e"}, (*FakeCluster).stallOwner},
		"and back":        {[]string{"a", "b", "e"}, func(c *FakeCluster) { c.Node(c.slowListenersOwner()).SetSilent(true) }},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := NewFakeCluster(t, tt.nodes...)
				a, l := c.Node("a"), subscribeSlowListener(c, "e")
				a.MustCall("subscribe", "u", "PYRO:x@other:1") // so that the leader is not chosen
				backlog := slices.Repeat([]int64{15}, 10)
				a.publishAll(backlog...)
				c.stallOwner()
				tt.secondMove(c)
				time.Sleep(5 * time.Second)
				a.publishAll(1)
				time.Sleep(10 * time.Minute)
				l.want(t, append(backlog, 1)...)
			})
		})
	}
}

func TestWaitForAQuorumIsNoHungCall(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := NewFakeCluster(t, "a", "b", "c")
		l := subscribeSlowListener(c, "b")
		c.Node("a").publishAll(3, 8, 2)
		for _, hangs := range []bool{true, false} {
			for _, id := range []string{"a", "b", "c"} {
				c.Node(id).setHangs(hangs)
			}
			if hangs {
				time.Sleep(predecessorTimeout + 10*time.Second)
			}
		}
		time.Sleep(time.Second)
		c.Node("b").terminate()
		c.Node("a").publishAll(1)
		time.Sleep(time.Minute)
		l.want(t, 3, 8, 2, 1)
	})
}

// A node whose disk has hung for a while fails its reads at once, and must not pass that off as a refusal.
func TestOwnerThatCannotReadRefusesNoLease(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := NewFakeCluster(t, "a")
		subscribeSlowListener(c, "a")
		w := c.Node("a").Broker.callbacks.workers()[0]
		if may, isRefused := w.mayFinish("a"); may || !isRefused {
			t.Errorf("an owner that can read: got %v, %v, want a refusal", may, isRefused)
		}
		c.Node("a").SetSilent(true)
		if may, isRefused := w.mayFinish("a"); may || isRefused {
			t.Errorf("an owner that cannot read: got %v, %v, want neither a lease nor a refusal", may, isRefused)
		}
	})
}

func TestNewOwnerGetsPastACallThatHangs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := NewFakeCluster(t, "a", "b", "c")
		l := newListener(t, c.Net)
		l.hold = make(chan struct{})
		c.Node("b").MustCall("subscribe", "t", l.proxy())
		c.Node("a").publishAll(1)
		l.mu.Lock()
		l.hold = nil
		l.mu.Unlock()
		c.Node("b").setHangs(true)
		time.Sleep(predecessorTimeout)
		c.Node("a").publishAll(2)
		l.await(t, "lost -1", int64(2))
	})
}

func TestListenerStaysWithItsEvents(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		hanging []string
		outage  time.Duration
	}{
		"a short delay of the disk": {[]string{"b"}, 2 * time.Second},
		"no quorum":                 {[]string{"a", "b", "c"}, time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := NewFakeCluster(t, "a", "b", "c")
				l := subscribeSlowListener(c, "b")
				for _, node := range tt.hanging {
					c.Node(node).setHangs(true)
				}
				c.Node("a").publishAll(1)
				time.Sleep(tt.outage)
				for _, node := range tt.hanging {
					c.Node(node).setHangs(false)
				}
				time.Sleep(10 * time.Second)
				l.want(t, 1)
				if owner := c.slowListenersOwner(); owner != "b" {
					t.Errorf("the listener has moved to %s", owner)
				}
			})
		})
	}
}
