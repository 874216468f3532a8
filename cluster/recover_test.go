package cluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

func TestRecover(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T) {
		simulate(t, func(t *testing.T) {
			nodes := newCluster(t, 3)
			register(t, nodes[0], "kept")
			apply(t, nodes[0], fsm.Command{Kind: fsm.KindPutTopic, Name: "news"})
			publish(t, nodes[0], "news", "in the snapshot")
			mustSee(t, nodes[1], "kept")
			takeSnapshot(t, nodes[1])
			publish(t, nodes[0], "news", "in the log")
			mustSee(t, nodes[1], "kept")
			for _, n := range nodes {
				n.Close()
			}
			o := nodes[1].opts
			// The last events may be in the log only.
			if err := os.Truncate(filepath.Join(filesOf(nodes[1], "news"), fmt.Sprintf("%016x", 1)), 60); err != nil {
				t.Fatal(err)
			}
			id, old, err := Recover(o.DataDir)
			if err != nil {
				t.Fatal(err)
			}
			if s, err := ReadStopped(old); err != nil || s.Node != nodes[1].ID() || s.View.Count() != 1 {
				t.Errorf("old data: got %+v, %v", s, err)
			}
			// One of the others comes back after all, at the address that it had, and finds nobody.
			o.Listen = nodes[1].Address()
			back := reopen(t, nodes[0])
			o.raftConfig = func(c *raft.Config) { // so that they meet before it leads
				c.HeartbeatTimeout, c.ElectionTimeout = time.Second, time.Second
			}
			o.LogStore, o.Join = "", nil // the first start fails if the old cluster answers at Join
			first := open(t, o)
			if got := first.Stats().LogStore; got != storeFor(t, 1) {
				t.Errorf("log store after the recovery: got %q, want %q as before", got, storeFor(t, 1))
			}
			waitServing(t, first)
			if got := (Identity{first.ID(), first.LocalView().ClusterID()}); got != id {
				t.Errorf("identity: got %+v, want %+v", got, id)
			}
			mustSee(t, first, "kept")
			register(t, first, "new")
			if back.IsLeader() || back.LocalView().ClusterID() == id.Cluster {
				t.Error("a node of the old cluster takes part")
			}

			fresh := testOptions(t, freeAddresses(t, 1)[0], 0, []string{first.Address()})
			second := open(t, fresh)
			waitServing(t, second)
			mustSee(t, second, "new")
			for _, n := range []*Node{first, second} {
				wantEvents(t, n, "news", 1, []string{"in the snapshot", "in the log"})
			}
		})
	})
}

func TestRecoverRefuses(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		if _, _, err := Recover(t.TempDir()); !errors.Is(err, ErrNoNode) {
			t.Errorf("empty directory: got %v, want %v", err, ErrNoNode)
		}
		n := open(t, testOptions(t, "127.0.0.1:0", 0, nil))
		if _, _, err := Recover(n.opts.DataDir); !errors.Is(err, ErrInUse) {
			t.Errorf("running node: got %v, want %v", err, ErrInUse)
		}
		n.Close()
		if _, _, err := Recover(n.opts.DataDir); !errors.Is(err, ErrNoNode) {
			t.Errorf("node without a cluster: got %v, want %v", err, ErrNoNode)
		}
	})
}

func TestRecoverSuspendsReplicatedObjects(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		old := newCluster(t, 1)[0]
		apply(t, old, fsm.Command{Kind: fsm.KindPutTopic, Name: "$replicated.bank", Settings: `{"mode":"primary"}`})
		old.Close()
		if _, _, err := Recover(old.opts.DataDir); err != nil {
			t.Fatal(err)
		}
		n := open(t, old.opts)
		waitServing(t, n)
		topic, _ := n.LocalView().Topic("$replicated.bank")
		if want := `{"mode":"primary","suspended":true}`; topic.Settings != want {
			t.Errorf("settings: got %s, want %s", topic.Settings, want)
		}
	})
}
