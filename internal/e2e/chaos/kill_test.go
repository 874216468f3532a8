package chaos

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e/workload"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

const rounds = 20

func TestMain(m *testing.M) {
	run := runSubscriber
	switch {
	case os.Getenv(replicaNodes) != "":
		run = runReplica
	case os.Getenv(durableName) != "":
		run = runDurableSubscriber
	case os.Getenv(memberNodes) != "":
		run = runMember
	case os.Getenv(subscriberNode) == "":
		goleak.VerifyTestMain(m, goleak.Cleanup(func(code int) {
			injected.print(os.Stdout)
			os.Exit(code)
		}))
		return
	}
	if err := run(context.Background()); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// startCluster starts three nodes, which end with the test.
func startCluster(t testing.TB) *spawn.Cluster {
	t.Helper()
	return start(t, &spawn.Cluster{Program: e2e.Program(t), Dir: t.TempDir()})
}

// start starts three nodes of a cluster, which end with the test.  Unless the test has chosen their
// log stores, a seed does; benchmarks get the default store.
func start(t testing.TB, c *spawn.Cluster) *spawn.Cluster {
	t.Helper()
	if _, isTest := t.(*testing.T); c.NodeFlags == nil && (isTest || *forcedStore != "") {
		chooseStores(t, c, newSeed())
	}
	c.Logs = t.ArtifactDir()
	t.Cleanup(func() {
		for i := range c.Size() {
			if t.Failed() {
				t.Logf("node%d:\n%s", i+1, c.Tail(i))
			}
		}
		if err := c.Stop(syscall.SIGKILL); err != nil {
			t.Error(err)
		}
	})
	if err := c.Start(t.Context(), 3); err != nil {
		t.Fatal(err)
	}
	if len(c.Machines) > 0 {
		letAdminister(t, c.Machines[0])
	}
	return c
}

// launch starts another program, which ends with the test.
func launch(t testing.TB, name string, cmd *exec.Cmd) *spawn.Process {
	t.Helper()
	p, err := spawn.Start(name, cmd)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("%s:\n%s", name, p.Tail())
		}
		p.End(syscall.SIGKILL)
	})
	return p
}

func connect(t testing.TB, addresses []string) *naming.Client {
	t.Helper()
	return at(addresses...).Naming(t)
}

func connectEvents(t *testing.T, addresses ...string) *events.Client {
	t.Helper()
	return at(addresses...).Events(t)
}

// at returns the configuration for clients of some nodes.
func at(nodes ...string) workload.Config { return workload.Config{Nodes: nodes} }

// leaderIndex asks until a node leads that is not the one of that index, and has told the
// others where it is.
func leaderIndex(t *testing.T, c *spawn.Cluster, ns *naming.Client, not int) int {
	t.Helper()
	for {
		nodes, err := ns.Nodes(t.Context())
		if err != nil {
			t.Fatalf("ask for the leader: %v", err)
		}
		for _, n := range nodes {
			if i := c.Index(n.PyroAddress); n.Role == "leader" && i >= 0 && i != not {
				return i
			}
		}
	}
}

// eventually waits until clients in the background have done what the test counts on.
func eventually(t *testing.T, what string, isDone func() bool) {
	t.Helper()
	tick, late := time.Tick(5*time.Millisecond), time.After(chaosTimeout)
	for !isDone() {
		select {
		case <-tick:
		case <-late:
			t.Errorf("waited %v for %s", chaosTimeout, what)
			return
		}
	}
}

// trial is a cluster with clients that register, look up, remove, lock, watch and publish, and a
// checker of what they saw.
type trial struct {
	*spawn.Cluster
	ns      *naming.Client
	clients *workload.Clients
	ledger  *workload.Ledger
}

// startTrial starts a cluster and clients, which end with the test.
func startTrial(t *testing.T) *trial {
	t.Helper()
	seed := newSeed()
	t.Logf("seed %d", seed)
	return startClients(t, start(t, chooseStores(t, &spawn.Cluster{Program: e2e.Program(t), Dir: t.TempDir()}, seed)), seed)
}

// startClients starts the clients of a cluster, which end with the test.
func startClients(t *testing.T, c *spawn.Cluster, seed uint64) *trial {
	t.Helper()
	tr := &trial{Cluster: c, ns: connect(t, c.Addresses()), clients: workload.New(t, workload.Config{Nodes: c.Addresses(), Seed: seed})}
	t.Cleanup(func() { tr.ns.Close() })
	tr.clients.StartNames()
	tr.clients.StartTopic()
	tr.clients.StartLeases()
	tr.clients.StartLocks()
	tr.ledger = tr.clients.StartLedger()
	return tr
}

// restart starts nodes that are down, and waits until they are ready.
func (tr *trial) restart(t *testing.T, nodes ...int) {
	t.Helper()
	for _, i := range nodes {
		if err := tr.Launch(i); err != nil {
			t.Fatal(err)
		}
	}
	for _, i := range nodes {
		if err := tr.AwaitReady(t.Context(), i); err != nil {
			t.Fatal(err)
		}
	}
}

// evaluate ends the clients, after one more acknowledged write so that all went on after the last
// fault, and evaluates the result.
func (tr *trial) evaluate(t *testing.T) {
	t.Helper()
	uri := python.URI{Protocol: "PYRO", Object: "last", Host: "localhost", Port: 1}
	if err := tr.ns.Register(t.Context(), "last", uri, naming.RegisterOptions{}); err != nil {
		t.Fatalf("register after the last fault: %v", err)
	}
	tr.clients.AwaitEnough()
	tr.clients.Check()
}

// TestLeaderKilled kills the leader again and again; then all three nodes at once.
func TestLeaderKilled(t *testing.T) {
	t.Parallel()
	tr := startTrial(t)
	startReplicas(t, tr.Cluster)
	calls := callJokes(t, tr.ns)
	leader := leaderIndex(t, tr.Cluster, tr.ns, -1)
	for range rounds {
		if err := tr.Kill(leader); err != nil {
			t.Fatal(err)
		}
		next := leaderIndex(t, tr.Cluster, tr.ns, leader)
		tr.restart(t, leader)
		leader = next
		tr.ledger.Await(5)
		tr.ledger.Next()
		calls.Next()
	}
	t.Log("writes, kill -9 of the leader: ", tr.ledger.Gaps)
	t.Log("read-only calls of an object group, kill -9 of the leader: ", calls)

	if err := tr.Stop(syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	tr.restart(t, 0, 1, 2)
	tr.evaluate(t)
}

// TestLeaderPaused stops the leader with SIGSTOP until another leads, and lets it go on: it must
// not answer with what it knew.
func TestLeaderPaused(t *testing.T) {
	t.Parallel()
	tr := startTrial(t)
	leader := leaderIndex(t, tr.Cluster, tr.ns, -1)
	for range rounds {
		tr.Signal(leader, syscall.SIGSTOP)
		next := leaderIndex(t, tr.Cluster, tr.ns, leader)
		tr.Signal(leader, syscall.SIGCONT)
		leader = next
		tr.ledger.Await(5)
		tr.ledger.Next()
	}
	t.Log("writes, SIGSTOP of the leader: ", tr.ledger.Gaps)
	tr.evaluate(t)
}

// TestReplicaKilled kills replicas of an object while a client calls.
func TestReplicaKilled(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	ns := connect(t, c.Addresses())
	defer ns.Close()
	replicas := startReplicas(t, c)
	g := callJokes(t, ns)
	for i := range rounds {
		victim := i % len(replicas.processes)
		if err := replicas.processes[victim].End(syscall.SIGKILL); err != nil {
			t.Fatal(err)
		}
		replicas.start(t, victim)
		g.Await(1000) // calls that the replica has a part in, so that the next one to die is in use
		g.Next()
	}
	t.Log("read-only calls, kill -9 of a replica: ", g)
}

// replicas are three object servers in processes of their own.
type replicas struct {
	program   string
	nodes     string
	processes []*spawn.Process
}

// startReplicas starts them; they end with the test.
func startReplicas(t *testing.T, c *spawn.Cluster) *replicas {
	t.Helper()
	r := &replicas{program: e2e.Build(t, "examples/demo"), nodes: strings.Join(c.Addresses(), ","), processes: make([]*spawn.Process, 3)}
	t.Cleanup(func() { spawn.EndAll(syscall.SIGKILL, r.processes...) })
	for i := range r.processes {
		r.start(t, i)
	}
	return r
}

func (r *replicas) start(t *testing.T, i int) {
	t.Helper()
	name := fmt.Sprintf("replica%d", i)
	p, err := spawn.Start(name, exec.Command(r.program, "replica", name, r.nodes))
	if err != nil {
		t.Fatal(err)
	}
	r.processes[i] = p
	if _, err := p.Line(t.Context(), "serving"); err != nil {
		t.Fatal(err)
	}
}

// callJokes calls the replicas all the time, until the test ends, and fails it when a call fails.
// It returns after an answer, so that the proxy knows the members before the first fault.
func callJokes(t *testing.T, ns *naming.Client) *workload.Gaps {
	p := failover.New("jokegen", ns, failover.Options{})
	g := workload.NewGaps()
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		for n := 0; ctx.Err() == nil; n++ {
			var joke string
			if err := p.Call(context.WithoutCancel(ctx), "joke", &joke, "Irmen"); err != nil {
				t.Errorf("call %d failed: %v", n, err)
				continue
			}
			g.Good()
		}
	}()
	t.Cleanup(func() { cancel(); <-done; p.Close() })
	first, stop := context.WithTimeout(ctx, chaosTimeout)
	defer stop()
	if !g.AwaitUntil(first, 1) {
		t.Fatalf("no joke for %v", chaosTimeout)
	}
	return g
}
