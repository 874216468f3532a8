package chaos

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e/workload"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/link"
)

// replicaTestbed is a cluster and the replicas of an object.
type replicaTestbed struct {
	*spawn.Cluster
	t        *testing.T
	opts     sharedOptions
	random   *rand.Rand
	replicas []*spawn.Process
	uris     []python.URI
	started  int
	links    []*link.Proxy // in front of each node, for the replicas
}

func (w *replicaTestbed) launch(i int) {
	w.started++
	var nodes []string
	for _, l := range w.links {
		nodes = append(nodes, l.Addr())
	}
	w.replicas[i] = startReplica(w.t, nodes, fmt.Sprintf("replica%d.%d", i+1, w.started), w.opts)
}

// end ends some replicas with a signal, and starts others in their place after a moment.
func (w *replicaTestbed) end(s syscall.Signal, which ...int) {
	for _, i := range which {
		if err := w.replicas[i].End(s); err != nil {
			w.t.Error(err)
		}
	}
	time.Sleep(time.Duration(w.random.IntN(500)) * time.Millisecond)
	for _, i := range which {
		w.launch(i)
	}
	for _, i := range which {
		w.uris[i] = awaitServing(w.t, w.replicas[i])
	}
}

// pause stops a process for up to three seconds.
func (w *replicaTestbed) pause(p interface{ Signal(syscall.Signal) error }) {
	if err := p.Signal(syscall.SIGSTOP); err != nil {
		w.t.Error(err)
	}
	time.Sleep(time.Duration(100+w.random.IntN(2900)) * time.Millisecond)
	if err := p.Signal(syscall.SIGCONT); err != nil {
		w.t.Error(err)
	}
}

// node is a process of the cluster.
type node struct {
	*spawn.Cluster
	i int
}

func (n node) Signal(s syscall.Signal) error { return n.Cluster.Signal(n.i, s) }

var replicaFaults = []struct {
	name   string
	strike func(w *replicaTestbed)
}{
	{"a replica is killed", func(w *replicaTestbed) { w.end(syscall.SIGKILL, w.random.IntN(3)) }},
	{"a replica is stopped", func(w *replicaTestbed) { w.end(syscall.SIGTERM, w.random.IntN(3)) }},
	{"a replica hangs", func(w *replicaTestbed) { w.pause(w.replicas[w.random.IntN(3)]) }},
	{"two replicas are killed", func(w *replicaTestbed) { w.end(syscall.SIGKILL, w.random.Perm(3)[:2]...) }},
	{"all replicas are killed", func(w *replicaTestbed) { w.end(syscall.SIGKILL, 0, 1, 2) }},
	{"a node hangs", func(w *replicaTestbed) { w.pause(node{w.Cluster, w.random.IntN(3)}) }},
	{"connections of replicas to a node are forgotten", func(w *replicaTestbed) { forget(w.links[w.random.IntN(3)]) }},
	{"all connections of replicas to nodes are forgotten", func(w *replicaTestbed) {
		for _, l := range w.links {
			forget(l)
		}
	}},
	{"a node is killed", func(w *replicaTestbed) {
		i := w.random.IntN(3)
		if err := errors.Join(w.Kill(i), w.Launch(i)); err != nil {
			w.t.Error(err)
		}
		if err := w.AwaitReady(w.t.Context(), i); err != nil {
			w.t.Error(err)
		}
	}},
}

// TestReplicas has programs call a replicated object while replicas and nodes are killed and
// stopped.  No call fails, the history is linearizable, and each call ran once on every replica.
func TestReplicas(t *testing.T) {
	t.Parallel()
	seed := newSeed()
	program := e2e.Program(t)
	for end := time.Now().Add(*randomDuration); ; seed++ {
		for name, opts := range map[string]sharedOptions{"all work": {SnapshotCalls: 200}, "one works": {Primary: true}} {
			if !t.Run(fmt.Sprintf("%s, seed=%d", name, seed), func(t *testing.T) { strikeReplicas(t, program, seed, opts) }) {
				return
			}
		}
		if !time.Now().Before(end) {
			return
		}
	}
}

func strikeReplicas(t *testing.T, program string, seed uint64, opts sharedOptions) {
	w := &replicaTestbed{Cluster: start(t, chooseStores(t, &spawn.Cluster{Program: program, Dir: t.TempDir(), Profile: *randomProfile}, seed)), t: t, opts: opts,
		random: rand.New(rand.NewPCG(seed, 0)), replicas: make([]*spawn.Process, 3), uris: make([]python.URI, 3)}
	for _, address := range w.Addresses() {
		l, err := link.Listen(link.Options{Listen: "127.0.0.1:0", Backend: address})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { l.Close() })
		w.links = append(w.links, l)
	}
	for i := range w.replicas {
		w.launch(i)
	}
	for i, r := range w.replicas {
		w.uris[i] = awaitServing(t, r)
	}
	ns := connect(t, w.Addresses())
	defer ns.Close()
	clients := workload.New(t, workload.Config{Nodes: w.Addresses(), Seed: seed})
	calls := clients.StartCalls(sharedName, 6)
	calls.Await(100)
	calls.Next()
	for _, i := range w.random.Perm(len(replicaFaults)) {
		replicaFaults[i].strike(w)
		calls.Await(50)
		t.Logf("%s: longest time without an answer: %v", replicaFaults[i].name, calls.Next().Round(time.Millisecond))
	}
	clients.Check()
	if err := calls.Err(); err != nil {
		t.Error(err)
	}
	if opts.Primary { // the others would refuse to tell
		g, err := ns.Group(t.Context(), sharedName)
		if err != nil {
			t.Fatal(err)
		}
		w.uris = slices.DeleteFunc(w.uris, func(uri python.URI) bool {
			return slices.ContainsFunc(g.Members, func(m failover.Member) bool { return m.URI == uri && m.Standby })
		})
	}
	states := make([]string, len(w.uris))
	for i, uri := range w.uris {
		p := core.NewProxy(uri, core.ProxyOptions{})
		if err := p.Call(t.Context(), "state", &states[i]); err != nil {
			t.Errorf("state of replica %d: %v", i+1, err)
		}
		p.Close()
		if states[i] != states[0] {
			t.Errorf("replica %d has\n%s\nand replica 1\n%s", i+1, states[i], states[0])
		}
	}
}
