package broker_test

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/events/broker"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topicrules"
)

func TestRemoveTopicsOfAnObject(t *testing.T) {
	t.Parallel()
	for _, object := range []string{"Bank", "bank.snapshots"} {
		synctest.Test(t, func(t *testing.T) {
			c, s := startStandalone(t)
			log := topicrules.ObjectTopic(object)
			snapshots := log + topicrules.SnapshotsSuffix
			for _, topic := range []string{log, snapshots} {
				mustCreate(t, c, topic, events.TopicOptions{Settings: events.ObjectLog})
				// Among the snapshots this is the only part of one that covers the first event.
				mustAppend(t, c, topic, events.NewEvent{Key: topicrules.ReplicaEventKey, Message: []byte{1, 0, 1}})
			}
			changeGroup := func(kind fsm.Kind) {
				member := fsm.Member{ID: "m", URI: "PYRO:bank@host:7000"}
				if r, err := s.Apply(t.Context(), fsm.Command{Kind: kind, Name: object, Member: member}); err != nil || r.Code != fsm.OK {
					t.Fatal(r, err)
				}
			}
			wantRefusal := func(topic, reason string) {
				t.Helper()
				if _, err := c.RemoveTopic(t.Context(), topic); err == nil || !strings.Contains(err.Error(), reason) {
					t.Errorf("remove %s: got %v, want %q", topic, err, reason)
				}
			}

			changeGroup(fsm.KindJoin)
			wantRefusal(log, "its replicas are running")
			wantRefusal(snapshots, "its replicas are running")
			changeGroup(fsm.KindLeave)
			// Even a complete log does not replace them, since another version may not replay its calls as they ran.
			wantRefusal(snapshots, "without its snapshots")
			if n, err := c.Purge(t.Context(), log, 2); n != 1 || err != nil {
				t.Fatalf("purge what the snapshot covers: got %d, %v", n, err)
			}
			wantRefusal(snapshots, "without its snapshots")
			for _, topic := range []string{log, snapshots} {
				if removed, err := c.RemoveTopic(t.Context(), topic); !removed || err != nil {
					t.Errorf("remove %s on purpose: got %t, %v", topic, removed, err)
				}
			}
		})
	}
}

// The topics of replicated Python objects are out of the reach of clients.
func TestTopicsOfPythonObjectsAreTheClustersOwn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		// The Go client refuses these names itself, so the test calls the node directly.
		net := newFakeNet(t)
		net.Serve("n1:9090", broker.New(broker.Options{}).Servant())
		node := core.NewProxy(python.URI{Protocol: "PYRO", Object: events.ObjectID, Host: "n1", Port: 9090}, core.ProxyOptions{Dial: net.Dial})
		defer node.Close()
		for _, topic := range []string{"$replicated.bank", "$outbox.bank 7"} {
			for method, args := range map[string][]any{"purge_topic": {topic, 1}, "remove_topic": {topic}, "create_topic": {topic, 1.0}} {
				if err := node.Call(t.Context(), method, nil, args...); err == nil || !strings.Contains(err.Error(), "the cluster's own") {
					t.Errorf("%s of %s: got %v, want a refusal", method, topic, err)
				}
			}
		}
	})
}
