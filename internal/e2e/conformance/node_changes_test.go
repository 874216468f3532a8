//go:build conformance

package conformance

import (
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

var _ = rows(
	// The other clients know only the addresses that they are given.
	row{rule: 3, name: "all nodes are replaced", servers: goGroup | stockGroup | goActive | goPrimary | stockPrimary | pythonGroup | pythonReplicated, clients: libraries, members: 1, ownNodes: true, run: func(t *testing.T, w *testbed) {
		ns := w.nodes.client(t)
		lock, err := ns.Lock(bounded(t), "lock", naming.LockOptions{})
		must(t, err)
		writes := w.underWrites(sleep(200*time.Millisecond), func() {
			w.nodes.replaceAll(t, w, ns)
			time.Sleep(naming.DefaultTTL + time.Second)
		})
		for _, r := range writes {
			r.want(t, succeeded)
		}
		if lock.Left() == 0 {
			t.Error("the lock is lost")
		}
		if _, err := ns.Lookup(bounded(t), w.name); err != nil {
			t.Errorf("the membership is lost: %v", err)
		}
	}},
	row{rule: 3, name: "a server stops while the nodes hang", servers: goGroup | pythonGroup, clients: libraries, members: 1, ownNodes: true, run: func(t *testing.T, w *testbed) {
		hang, open := w.gate(t)
		var replies []func() reply
		for _, c := range w.clients {
			id, wait := c.begin(generous, "write", hang)
			w.awaitStart(t, id)
			replies = append(replies, wait)
		}
		w.nodes.signalAll(t, spawn.Pause)
		defer time.AfterFunc(5*time.Second, open).Stop()
		w.stop(t, 0, syscall.SIGTERM)
		for _, wait := range replies {
			w.wantOnce(t, wait().want(t, succeeded))
		}
	}},
	row{rule: 3, name: "a node stops with one-way calls unread", servers: pythonReplicated | stockActive, clients: stockClient, members: 1, ownNodes: true, run: func(t *testing.T, w *testbed) {
		var sent []reply
		for range 20 {
			sent = append(sent, w.clients[0].do("notify", sleep(100*time.Millisecond)).want(t, succeeded))
		}
		must(t, w.nodes.End(0, syscall.SIGTERM))
		for _, r := range sent {
			w.awaitStart(t, r.ID)
		}
	}},
	row{rule: 7, name: "the nodes hang", servers: replicated, clients: allClients &^ gatewayClient, members: 1, ownNodes: true, run: func(t *testing.T, w *testbed) {
		w.each(t, func(t *testing.T, c *client) { c.do("write", nothing).want(t, succeeded) })
		w.nodes.signalAll(t, spawn.Pause)
		w.each(t, func(t *testing.T, c *client) {
			_, wait := c.begin(time.Second, "write", nothing)
			wait().want(t, unknown, notExecuted)
		})
		w.nodes.signalAll(t, spawn.Resume)
		w.each(t, func(t *testing.T, c *client) { w.wantKept(t, c.do("write", nothing).want(t, succeeded)) })
	}},
	row{rule: 3, name: "a job outlasts the leader", servers: goGroup, clients: goClient, members: 1, ownNodes: true, run: func(t *testing.T, w *testbed) {
		var workers [2]*events.DurableSubscription
		w.nodes.admin(t, "events", "create", "jobs")
		for i := range workers {
			c, err := events.NewClient(w.nodes.Addresses(), events.ClientOptions{Proxy: w.nodes.clientOptions().Proxy})
			must(t, err)
			defer c.Close()
			workers[i], err = c.SubscribeDurable(bounded(t), "jobs", "workers", events.DurableOptions{AckWait: time.Hour})
			must(t, err)
		}
		w.nodes.admin(t, "events", "pub", "jobs", "running")
		running, err := workers[0].Next(bounded(t))
		must(t, err)
		for _, change := range []func(){
			func() { w.nodes.admin(t, "cluster", "transfer") },
			func() { must(t, w.nodes.End(w.nodes.Index(w.nodes.admin(t, "cluster", "leader")), syscall.SIGTERM)) },
		} {
			got := make(chan events.Event, 1)
			ctx := bounded(t)
			go func() {
				e, _ := workers[1].Next(ctx)
				got <- e
			}()
			change()
			w.nodes.admin(t, "events", "pub", "jobs", "next")
			if e := <-got; e.Number <= running.Number {
				t.Fatalf("the idle worker got event %d while %d runs", e.Number, running.Number)
			}
		}
	}},
)

func (n *nodes) client(t *testing.T) *naming.Client {
	ns, err := naming.NewClient(n.Addresses(), n.clientOptions())
	must(t, err)
	t.Cleanup(func() { ns.Close() })
	return ns
}

func (n *nodes) signalAll(t *testing.T, s syscall.Signal) {
	for i := range n.Size() {
		must(t, n.Signal(i, s))
		if s == spawn.Pause { // On a busy machine, some threads of a node run on for a while.
			_, err := syscall.Wait4(n.PID(i), nil, syscall.WUNTRACED, nil)
			must(t, err)
		}
	}
}

// replaceAll replaces the nodes one by one with others at new addresses, as docs/operate/maintenance.md says.
func (n *nodes) replaceAll(t *testing.T, w *testbed, ns *naming.Client) {
	old, err := ns.Nodes(bounded(t))
	must(t, err)
	for _, leaving := range old {
		port := strconv.Itoa(testport.Reserve(t, 1, 2, 3))
		w.spawn(t, "new node", n.command(n.Program, "server", "--data-dir", t.TempDir(), "--host", "127.0.0.1", "--port", port, "--join", leaving.RaftAddress))
		eventually(t, "the new node votes", func() bool {
			all, _ := ns.Nodes(bounded(t))
			return slices.ContainsFunc(all, func(i naming.NodeInfo) bool { return i.PyroAddress == "127.0.0.1:"+port && i.Role != "nonvoter" })
		})
		time.Sleep(3 * time.Second) // clients poll every 5 s, and need to learn of one new node only
		n.admin(t, "cluster", "remove", leaving.ID, "--ns", "127.0.0.1:"+port)
	}
}
