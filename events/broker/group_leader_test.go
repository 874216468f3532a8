package broker

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// TestCallbackOfNextLeader: the next leader goes on with the events that are not acknowledged.
func TestCallbackOfNextLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		cluster := NewFakeCluster(t, "n1", "n2")
		cluster.Apply(fsm.Command{Kind: fsm.KindPutTopic, Name: "t"})
		l := newListener(t, cluster.Net)
		if _, err := cluster.Node("n2").Call("subscribe_durable", "t", "x", l.proxy()); err != nil {
			t.Fatal(err)
		}
		var want []any
		for i := range int64(6) {
			if i%2 == 0 {
				cluster.Lead([]string{"n1", "n2"}[i/2%2])
			}
			if _, err := cluster.Node("n1").Call("publish", "t", i); err != nil {
				t.Fatal(err)
			}
			want = append(want, i)
			l.await(t, want...)
		}
	})
}

// TestCallbackOfSameLeader: a node that leads again after a moment goes on as well.
func TestCallbackOfSameLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		cluster := NewFakeCluster(t, "n1", "n2")
		cluster.Apply(fsm.Command{Kind: fsm.KindPutTopic, Name: "t"})
		l := newListener(t, cluster.Net)
		if _, err := cluster.Node("n2").Call("subscribe_durable", "t", "x", l.proxy()); err != nil {
			t.Fatal(err)
		}
		var want []any
		for i := range int64(4) {
			if _, err := cluster.Node("n1").Call("publish", "t", i); err != nil {
				t.Fatal(err)
			}
			want = append(want, i)
			l.await(t, want...)
			cluster.Lead("nobody")
			cluster.Await("the end of its leadership", func() bool {
				cs := cluster.Node("n1").Broker.cursors
				cs.mu.Lock()
				defer cs.mu.Unlock()
				return cs.leadership == nil
			})
			cluster.Lead("n1")
		}
	})
}

// TestNewTopicAtStartingNode: a node says that it knows all topics only when it takes events, since
// it may have learned what it knows before.
func TestNewTopicAtStartingNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		starting := New(Options{})
		if _, err := starting.Message(ctx, "n1", []byte{catchUpRequest}); err == nil {
			t.Error("a node that has not started says that it knows a new topic")
		}
		cluster := NewFakeCluster(t, "n1", "n2")
		if _, err := cluster.Node("n1").Send(t.Context(), "n2", []byte{catchUpRequest}); err != nil {
			t.Errorf("a node that runs: %v", err)
		}
		cluster.Node("n2").SetSilent(true)
		if _, err := cluster.Node("n2").Broker.Message(t.Context(), "n1", []byte{catchUpRequest}); err == nil {
			t.Error("a node without a majority says that it knows a new topic")
		}
	})
}

// TestNewTopicAtLaggingNodes: when a topic is made, no node takes its events for those of another
// kind.
func TestNewTopicAtLaggingNodes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		cluster := NewFakeCluster(t, "n1", "n2")
		for _, id := range []string{"n1", "n2"} {
			cluster.Node(id).lag()
		}
		if _, err := cluster.Node("n1").Call("create_topic", "new"); err != nil {
			t.Fatal(err)
		}
		for _, id := range []string{"n1", "n2"} {
			if _, err := cluster.Node(id).Call("publish", "new", id); err != nil {
				t.Fatal(err)
			}
		}
		if topic, _ := cluster.State.View().Topic("new"); topic.Last != 2 {
			t.Errorf("the topic has %d events, want 2", topic.Last)
		}
	})
}

// TestProblemsAtFollower: any node answers with what the leader knows.
func TestProblemsAtFollower(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		cluster := NewFakeCluster(t, "n1", "n2", "n3")
		cluster.Apply(fsm.Command{Kind: fsm.KindPutTopic, Name: "t", Limits: fsm.Limits{Events: 1}})
		cluster.Apply(fsm.Command{Kind: fsm.KindPutCursor, Name: "t", Cursor: &fsm.Cursor{Name: "x"}})
		for range 2 {
			cluster.Node("n1").MustCall("publish", "t", nil)
		}
		time.Sleep(2 * time.Second)
		if got := cluster.Node("n2").MustCall("subscription_problems").([]any); len(got) != 1 || cluster.Node("n2").Broker.Problems() != nil {
			t.Errorf("got %v, want the loss, which only the leader has", got)
		}
		cluster.Lead("nobody")
		if got, err := cluster.Node("n2").Call("subscription_problems"); err == nil {
			t.Errorf("without a leader: got %v, want an error", got)
		}
	})
}
