package broker_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/events/broker"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// inVirtualTime runs f with a client of an event server of its own, in virtual time.
func inVirtualTime(t *testing.T, f func(t *testing.T, c *events.Client, s *broker.Standalone, net *fakeNet)) {
	t.Helper()
	onCluster(t, func(s *broker.Standalone) broker.Cluster { return s }, f)
}

// onCluster is inVirtualTime for a cluster that wraps the standalone one.
func onCluster(t *testing.T, wrap func(*broker.Standalone) broker.Cluster, f func(t *testing.T, c *events.Client, s *broker.Standalone, net *fakeNet)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		net := newFakeNet(t)
		b := broker.New(broker.Options{Proxy: core.ProxyOptions{Dial: net.Dial}, Logger: slog.New(slog.NewTextHandler(t.Output(), nil))})
		net.broker = b
		s := broker.NewStandalone(b.Changes)
		ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
		var running sync.WaitGroup
		running.Go(func() { b.Run(ctx, wrap(s)) })
		defer func() { cancel(); running.Wait() }()
		<-b.Started()
		node := net.Serve("n1:9090", b.Servant())
		defer node.Cut()
		c := net.client("n1:9090")
		defer c.Close()
		f(t, c, s, net)
	})
}

func mustSubscribeDurable(t *testing.T, c *events.Client, name string, o events.DurableOptions) *events.DurableSubscription {
	t.Helper()
	s, err := c.SubscribeDurable(t.Context(), "t", name, o)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// take returns the numbers of the next n events, and the events.
func take(t *testing.T, s *events.DurableSubscription, n int) (numbers []uint64, list []events.Event) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for range n {
		e, err := s.Next(ctx)
		if err != nil {
			t.Fatalf("after %v: %v", numbers, err)
		}
		numbers, list = append(numbers, e.Number), append(list, e)
	}
	return numbers, list
}

// wantQuiet fails if a subscriber gets an event within d.
func wantQuiet(t *testing.T, s *events.DurableSubscription, d time.Duration) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	if e, err := s.Next(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got event %d, %v, want none within %v", e.Number, err, d)
	}
}

func appendSome(t *testing.T, c *events.Client, n int) {
	t.Helper()
	for i := range n {
		mustAppend(t, c, "t", events.NewEvent{Message: i})
	}
}

// TestDurableSubscription: a subscription goes on where it was, without the events that were
// acknowledged.
func TestDurableSubscription(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T, c *events.Client, _ *broker.Standalone, net *fakeNet) {
		mustCreate(t, c, "t", events.TopicOptions{})
		appendSome(t, c, 3)
		s := mustSubscribeDurable(t, c, "all", events.DurableOptions{})
		late := mustSubscribeDurable(t, c, "new", events.DurableOptions{From: events.FromNew})
		numbers, list := take(t, s, 3)
		if !slices.Equal(numbers, []uint64{1, 2, 3}) {
			t.Errorf("got %v, want 1 2 3", numbers)
		}
		if err := s.Ack(t.Context(), list[0], list[2]); err != nil {
			t.Fatal(err)
		}
		s.Close()
		if _, err := s.Next(t.Context()); !errors.Is(err, core.ErrClosed) {
			t.Errorf("after Close: got %v", err)
		}
		appendSome(t, c, 1)
		s = mustSubscribeDurable(t, c, "all", events.DurableOptions{})
		if numbers, _ := take(t, s, 2); !slices.Equal(numbers, []uint64{2, 4}) {
			t.Errorf("by the next subscriber: got %v, want 2 4", numbers)
		}
		if numbers, _ := take(t, late, 1); !slices.Equal(numbers, []uint64{4}) {
			t.Errorf("by a subscription that began later: got %v, want 4", numbers)
		}
		status, err := c.TopicStatus(t.Context(), "t")
		if want := []events.SubscriptionStatus{{Name: "all", Next: 2, Pending: 2}, {Name: "new", Next: 4, Pending: 1}}; err != nil || !slices.Equal(status.Subscriptions, want) {
			t.Errorf("got %+v, %v, want %+v", status.Subscriptions, err, want)
		}
		if removed, err := c.Unsubscribe(t.Context(), "t", "all"); !removed || err != nil {
			t.Errorf("unsubscribe: got %v, %v", removed, err)
		}
		appendSome(t, c, 1)
		if _, err := s.Next(t.Context()); !errors.Is(err, events.ErrUnknownSubscription) {
			t.Errorf("after Unsubscribe: got %v", err)
		}
		time.Sleep(time.Minute)
		if n := net.broker.Subscriptions(); n != 1 {
			t.Errorf("the node remembers %d subscriptions, want 1", n)
		}
	})
}

// TestAckWait: an event that is not acknowledged in time goes to another subscriber. The time of
// one that waits in a client begins when the program takes it.
func TestAckWait(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T, c *events.Client, _ *broker.Standalone, _ *fakeNet) {
		mustCreate(t, c, "t", events.TopicOptions{})
		a := mustSubscribeDurable(t, c, "group", events.DurableOptions{AckWait: 10 * time.Second})
		defer a.Close()
		appendSome(t, c, 5)
		_, list := take(t, a, 1)
		if err := a.Ack(t.Context(), list...); err != nil {
			t.Fatal(err)
		}
		_, list = take(t, a, 1) // the client of a prefetches the other events, too
		for range 3 {
			time.Sleep(8 * time.Second)
			if err := a.Ack(t.Context(), list...); err != nil {
				t.Fatal(err)
			}
			_, list = take(t, a, 1)
		}
		b := mustSubscribeDurable(t, c, "group", events.DurableOptions{AckWait: 10 * time.Second})
		wantQuiet(t, b, 9*time.Second)
		if got, _ := take(t, b, 1); got[0] != 5 {
			t.Errorf("got event %d, want 5, which was not acknowledged", got[0])
		}
		if err := a.Ack(t.Context(), list...); err != nil {
			t.Fatal(err)
		}
		wantQuiet(t, b, time.Minute)
	})
}

// TestStalledSubscriber: a program that takes no more events keeps none from others, and goes on
// when it calls Next.
func TestStalledSubscriber(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T, c *events.Client, _ *broker.Standalone, _ *fakeNet) {
		mustCreate(t, c, "t", events.TopicOptions{})
		a := mustSubscribeDurable(t, c, "group", events.DurableOptions{AckWait: 10 * time.Second})
		defer a.Close()
		appendSome(t, c, 3)
		take(t, a, 2) // the client of a prefetches the third
		b := mustSubscribeDurable(t, c, "group", events.DurableOptions{AckWait: 10 * time.Second})
		numbers, list := take(t, b, 3)
		if slices.Sort(numbers); !slices.Equal(numbers, []uint64{1, 2, 3}) {
			t.Errorf("got %v, want 1 2 3", numbers)
		}
		if err := b.Ack(t.Context(), list...); err != nil {
			t.Fatal(err)
		}
		b.Close()
		appendSome(t, c, 1)
		if got, _ := take(t, a, 1); got[0] != 4 {
			t.Errorf("got event %d, want 4", got[0])
		}
	})
}

// TestDeadEvents: an event that nobody acknowledges moves to a topic for the dead.
func TestDeadEvents(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T, c *events.Client, s *broker.Standalone, net *fakeNet) {
		mustCreate(t, c, "t", events.TopicOptions{})
		sub := mustSubscribeDurable(t, c, "x", events.DurableOptions{AckWait: time.Second, Tries: 3})
		defer sub.Close()
		mustAppend(t, c, "t", events.NewEvent{Key: "k", Message: "poison"})
		take(t, sub, 3)
		wantQuiet(t, sub, time.Minute)
		if got, want := readTopic(t, c, "dead.t.x", 1, 1), fmt.Sprintf("1 %d/1 k poison", cursorOf(s, "x").Created); got[0] != want {
			t.Errorf("got %q, want %q", got[0], want)
		}
		if next := cursorOf(s, "x").Next; next != 2 {
			t.Errorf("got event %d as the oldest that is not acknowledged, want 2", next)
		}
		if got := net.broker.Stats(); got.Redelivered != 2 || got.Dead != 1 {
			t.Errorf("counted %d redelivered and %d dead, want 2 and 1", got.Redelivered, got.Dead)
		}
	})
}

func cursorOf(s *broker.Standalone, name string) fsm.Cursor {
	t, _ := s.LocalView().Topic("t")
	c, _ := t.Cursor(name)
	return c
}

// TestSubscribersInTurn: the next subscriber gets first what the one before had, and did not
// acknowledge.
func TestSubscribersInTurn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, _ := startStandalone(t)
		mustCreate(t, c, "t", events.TopicOptions{})
		appendSome(t, c, 100)
		for n := uint64(1); n <= 100; n++ {
			s := mustSubscribeDurable(t, c, "x", events.DurableOptions{From: 1})
			numbers, list := take(t, s, 1)
			if numbers[0] != n {
				t.Fatalf("got event %d, want %d", numbers[0], n)
			}
			if err := s.Ack(t.Context(), list...); err != nil {
				t.Fatal(err)
			}
			s.Close()
		}
	})
}

// TestDeadSubscriber: what a subscriber has whose connection breaks goes to another.
func TestDeadSubscriber(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T, c *events.Client, _ *broker.Standalone, net *fakeNet) {
		mustCreate(t, c, "t", events.TopicOptions{})
		appendSome(t, c, 3)
		dead := core.NewProxy(nodeURI, core.ProxyOptions{Dial: net.Dial})
		var opened struct{ Key string }
		options := map[string]any{"from": 1, "ack_wait": 3600, "tries": 0}
		if err := dead.Call(t.Context(), "open_subscription", &opened, "t", "x", options, []byte{}); err != nil {
			t.Fatal(err)
		}
		var answer []byte
		if err := dead.Call(t.Context(), "next_events", &answer, opened.Key, 2, []byte{}, 1.0); err != nil {
			t.Fatal(err)
		}
		s := mustSubscribeDurable(t, c, "x", events.DurableOptions{})
		defer s.Close()
		numbers, list := take(t, s, 1)
		if numbers[0] != 3 {
			t.Errorf("got event %d, want 3, which nobody has", numbers[0])
		}
		if err := s.Ack(t.Context(), list...); err != nil {
			t.Fatal(err)
		}
		wantQuiet(t, s, time.Minute)
		dead.Close()
		if numbers, _ := take(t, s, 2); !slices.Equal(numbers, []uint64{1, 2}) {
			t.Errorf("got %v, want 1 and 2 of the dead subscriber", numbers)
		}
	})
}

// TestQueueGroup: subscribers with one name share its events.
func TestQueueGroup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, _ := startStandalone(t)
		mustCreate(t, c, "t", events.TopicOptions{})
		const total = 200
		var mu sync.Mutex
		seen := map[uint64]int{}
		done := make(chan struct{})
		var workers sync.WaitGroup
		ctx, cancel := context.WithCancel(t.Context())
		for range 4 {
			s := mustSubscribeDurable(t, c, "workers", events.DurableOptions{From: 1, Pending: 5})
			workers.Go(func() {
				defer s.Close()
				for e, err := range s.All(ctx) {
					if err == nil {
						err = s.Ack(ctx, e)
					}
					if err != nil {
						if ctx.Err() == nil {
							t.Error(err)
						}
						return
					}
					mu.Lock()
					seen[e.Number]++
					if len(seen) == total {
						close(done)
					}
					mu.Unlock()
				}
			})
		}
		appendSome(t, c, total)
		select {
		case <-done:
		case <-time.After(20 * time.Second):
		}
		cancel()
		workers.Wait()
		for n := uint64(1); n <= total; n++ {
			if seen[n] != 1 {
				t.Errorf("event %d came %d times, want once", n, seen[n])
			}
		}
	})
}

// TestSubscriptionFollowsLeader: a subscription goes on with the next leader, which gives it
// nothing that was acknowledged, nor what it still has.
func TestSubscriptionFollowsLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		cluster := broker.NewFakeCluster(t, "n1", "n2", "n3")
		at3, _ := cluster.Node("n3").Serve()
		cluster.Node("n1").Serve()
		cluster.Node("n2").Serve()
		c := newTestClient(t, cluster.Net, at3)
		mustCreate(t, c, "t", events.TopicOptions{})
		s := mustSubscribeDurable(t, c, "x", events.DurableOptions{})
		defer s.Close()
		var got []uint64
		for round := range 6 {
			cluster.Lead([]string{"n1", "n2"}[round%2])
			appendSome(t, c, 3)
			numbers, list := take(t, s, 3)
			got = append(got, numbers...)
			if err := s.Ack(t.Context(), list[:2]...); err != nil {
				t.Fatal(err)
			}
		}
		for i, n := range got {
			if n != uint64(i+1) {
				t.Fatalf("got %v, want each event once, in their order", got)
			}
		}
	})
}

// TestSubscriberOfRemovedTopic: when a topic is removed, the node forgets who subscribed to it,
// though the client has subscriptions to others on the same connection.
func TestSubscriberOfRemovedTopic(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T, c *events.Client, _ *broker.Standalone, net *fakeNet) {
		mustCreate(t, c, "other", events.TopicOptions{})
		if _, err := c.SubscribeDurable(t.Context(), "other", "s", events.DurableOptions{}); err != nil {
			t.Fatal(err)
		}
		mustCreate(t, c, "t", events.TopicOptions{})
		s := mustSubscribeDurable(t, c, "s", events.DurableOptions{})
		if _, err := c.RemoveTopic(t.Context(), "t"); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Next(t.Context()); !errors.Is(err, events.ErrUnknownSubscription) {
			t.Errorf("after the topic was removed: got %v", err)
		}
		synctest.Wait()
		if n := net.broker.Subscribers(); n != 1 {
			t.Errorf("the node remembers %d subscribers, want 1", n)
		}
	})
}

func TestRunningJobOutlastsLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		cluster := broker.NewFakeCluster(t, "n1", "n2")
		at1, _ := cluster.Node("n1").Serve()
		cluster.Node("n2").Serve()
		c := newTestClient(t, cluster.Net, at1)
		mustCreate(t, c, "t", events.TopicOptions{})
		opts := events.DurableOptions{AckWait: time.Hour}
		busy, idle := mustSubscribeDurable(t, c, "x", opts), mustSubscribeDurable(t, c, "x", opts)
		defer idle.Close()
		appendSome(t, c, 1)
		take(t, busy, 1)
		for round := range 6 {
			cluster.Lead([]string{"n1", "n2"}[round%2])
			wantQuiet(t, idle, 5100*time.Millisecond)
		}
		busy.Close()
		take(t, idle, 1)
	})
}

func TestDrainingLeaderReleasesNoJob(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T, c *events.Client, _ *broker.Standalone, net *fakeNet) {
		mustCreate(t, c, "t", events.TopicOptions{})
		opts := events.DurableOptions{AckWait: time.Hour}
		cutOff := net.client("n1:9090")
		busy, idle := mustSubscribeDurable(t, cutOff, "x", opts), mustSubscribeDurable(t, c, "x", opts)
		defer idle.Close()
		appendSome(t, c, 1)
		take(t, busy, 1)
		net.broker.Drain(t.Context())
		cutOff.Close()
		wantQuiet(t, idle, 10*time.Second)
	})
}

// TestCloseDuringAnElection: the new leader has never seen the worker that gives its job back.
func TestCloseDuringAnElection(t *testing.T) {
	t.Parallel()
	withJobs(t, 1, func(j jobs) {
		busy := j.worker(events.DurableOptions{AckWait: time.Hour})
		j.next(busy, 1)
		time.Sleep(10*time.Second + time.Millisecond) // just after a report, so that it has no time to reclaim the job
		j.elect()
		j.must(busy.Close())
		j.next(j.worker(events.DurableOptions{}), 2)
	})
}
