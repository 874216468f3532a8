package chaos

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e/machines"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e/workload"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/link"
)

var (
	randomSeed     = flag.Uint64("chaos.seed", 0, "seed of the first world of TestRandomFaults, and of the log stores; 0 takes one by chance")
	randomMachines = flag.Bool("chaos.machines", false, "give each node of TestRandomFaults a machine of its own, and partition their network; see package machines")
	randomProfile  = flag.String("chaos.profile", "lan", "time-outs of the nodes of TestRandomFaults; wan is for a machine that is busy with other things")
	randomKinds    = flag.String("chaos.kinds", "", "regular expression that selects kinds of faults by name; empty selects all")
	randomDuration = flag.Duration("chaos.duration", 0, "how long TestRandomFaults makes one world after the other; 0 makes one with each kind of fault once")
)

// kind is a kind of fault.  Strike applies it, sees to it that the cluster goes on meanwhile, and
// undoes it.
type kind struct {
	name   string
	strike func(*testing.T, *testbed)
}

// kinds are the faults of processes, members and connections that TestRandomFaults draws from.
var kinds = []kind{
	{"a node is killed", func(t *testing.T, w *testbed) { w.whileDown(t, w.node(), syscall.SIGKILL, func(string) {}) }},
	{"a node is stopped", func(t *testing.T, w *testbed) { w.whileDown(t, w.node(), syscall.SIGTERM, func(string) {}) }},
	{"a node hangs", func(t *testing.T, w *testbed) { w.whileHanging(t, w.node(), func(string) {}) }},
	{"all nodes are killed", allKilled},
	{"leadership is handed over", func(t *testing.T, w *testbed) { w.transfer(t, w.id(t, w.node())) }},
	{"transfer to a node that is dead", func(t *testing.T, w *testbed) {
		w.whileDown(t, w.node(), syscall.SIGKILL, func(id string) { w.mustRefuse(t, id) })
	}},
	{"transfer to a node that hangs", func(t *testing.T, w *testbed) {
		w.whileHanging(t, w.node(), func(id string) { w.transfer(t, id) })
	}},
	{"transfer to a node that hangs in the midst of it", hangsInTransfer},
	{"removal of a node that is dead", func(t *testing.T, w *testbed) {
		node := w.node()
		w.whileDown(t, node, syscall.SIGKILL, func(id string) {
			w.remove(t, id)
			w.emptyDisk(t, node)
		})
	}},
	{"removal of a node that hangs", removedWhileHanging},
	{"a process runs on a copy of a node's disk", diskCopied},
	{"a node loses files of events", eventsLost},
	{"connections of clients to a node are forgotten", func(_ *testing.T, w *testbed) { forget(w.clients[w.node()]) }},
	{"connections of nodes to a node are forgotten", func(_ *testing.T, w *testbed) { forget(w.nodes[w.node()]) }},
	{"all connections of clients and nodes are forgotten", func(_ *testing.T, w *testbed) {
		for _, l := range slices.Concat(w.clients, w.nodes) {
			forget(l)
		}
	}},
	{"connections to an object server are forgotten", func(_ *testing.T, w *testbed) { w.objects.forget(w.random) }},
}

// TestRandomFaults has clients work while faults of all kinds come in random order, and evaluates what
// they saw: "make chaos" does so for long.
func TestRandomFaults(t *testing.T) {
	t.Parallel()
	all := kinds
	if *randomMachines {
		all = slices.Concat(all, partitions, powerCuts)
	}
	strikeTestbeds(t, all)
}

// strikeTestbeds makes one testbed after the other, for as long as the flags say.
func strikeTestbeds(t *testing.T, kinds []kind) {
	t.Helper()
	selected, err := regexp.Compile(*randomKinds)
	if err != nil {
		t.Fatalf("-chaos.kinds: %v", err)
	}
	if kinds = slices.DeleteFunc(slices.Clone(kinds), func(k kind) bool { return !selected.MatchString(k.name) }); len(kinds) == 0 {
		t.Fatalf("-chaos.kinds %q selects no kind of %s", *randomKinds, t.Name())
	}
	for _, k := range kinds {
		injected.add(k.name, 0)
	}
	seed := newSeed()
	program := e2e.Program(t)
	end := time.Now().Add(*randomDuration)
	for {
		if !t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) { strikeTestbed(t, program, seed, kinds) }) {
			t.Logf("a promise is broken: -chaos.seed %d begins with the same faults", seed)
			return
		}
		if !time.Now().Before(end) {
			return
		}
		seed++
	}
}

// strikeTestbed makes a testbed, strikes it with as many faults as there are kinds, and evaluates the result.  In a
// long run kinds come by chance, and connections may be forgotten while something else goes wrong.
func strikeTestbed(t *testing.T, program string, seed uint64, kinds []kind) {
	w := startTestbed(t, program, seed)
	states := workload.SampleStates(t, at(w.Addresses()...))
	for _, i := range w.random.Perm(len(kinds)) {
		k := kinds[i]
		if *randomDuration > 0 {
			k = kinds[w.random.IntN(len(kinds))]
			if w.random.IntN(3) == 0 {
				w.forgetAny()
			}
		}
		w.strike(t, k)
	}
	// Whether two samples meet is a matter of chance, so a testbed that was short gets more faults.
	for end := time.Now().Add(2 * chaosTimeout); !states.HasCompared() && time.Now().Before(end); {
		w.strike(t, kinds[w.random.IntN(len(kinds))])
	}
	states.Check(t)
	w.goesOn(t, 100) // enough to evaluate
	w.objects.evaluate(t)
	if w.archive != nil {
		w.archive.stop()
	}
	w.evaluate(t)
}

func (w *testbed) strike(t *testing.T, k kind) {
	t.Helper()
	injected.add(k.name, 1)
	start := time.Now()
	defer func() {
		t.Logf("%s, undone after %v: longest time without an acknowledged write: %v", k.name,
			time.Since(start).Round(time.Millisecond), w.ledger.Next().Round(time.Millisecond))
	}()
	k.strike(t, w)
	w.goesOn(t, 5)
}

// testbed is a cluster with links in front of everything, clients that register and look up, and an
// object that others call.
type testbed struct {
	*trial
	random         *rand.Rand
	clients, nodes []*link.Proxy // in front of each node: for its clients, and for the other nodes
	objects        *objects
	disks          []*disk  // the nodes' disks, if they have machines of their own
	archive        *archive // likewise
}

func startTestbed(t *testing.T, program string, seed uint64) *testbed {
	t.Helper()
	w := &testbed{random: rand.New(rand.NewPCG(seed, 0))}
	t.Cleanup(func() {
		for _, l := range slices.Concat(w.clients, w.nodes) {
			l.Close()
		}
	})
	c := &spawn.Cluster{Program: program, Dir: t.TempDir(), Front: w.front, Profile: *randomProfile}
	chooseStores(t, c, seed)
	if !*randomMachines {
		w.trial = startClients(t, start(t, c), seed)
	} else {
		powercut := e2e.Build(t, "internal/testutil/powercut")
		w.useMachines(t, c, powercut)
		w.trial = startClients(t, start(t, c), seed)
		w.archive = startArchive(t, w.Addresses(), powercut)
	}
	w.objects = startObjects(t)
	// A first fault that forgets connections needs some to forget.
	w.goesOn(t, 1)
	eventually(t, "a call of the object", func() bool {
		return slices.ContainsFunc(w.objects.counters, func(c *counter) bool { return c.n.Load() > 0 })
	})
	return w
}

// front puts links in front of a node.
func (w *testbed) front(_ int, clients, nodes string) (frontClients, frontNodes string, err error) {
	var addresses []string
	for _, f := range []struct {
		backend string
		links   *[]*link.Proxy
	}{{clients, &w.clients}, {nodes, &w.nodes}} {
		host, _, err := net.SplitHostPort(f.backend)
		if err != nil {
			return "", "", err
		}
		var l *link.Proxy
		listen := func() (err error) {
			l, err = link.Listen(link.Options{Listen: net.JoinHostPort(host, "0"), Backend: f.backend})
			return err
		}
		if *randomMachines {
			err = machines.On(host, listen)
		} else {
			err = listen()
		}
		if err != nil {
			return "", "", err
		}
		*f.links = append(*f.links, l)
		addresses = append(addresses, l.Addr())
	}
	return addresses[0], addresses[1], nil
}

// forget makes a link drop what belongs to the connections that are open now, for ever, as a
// firewall does that lost its table.  New connections work.  Without any there is nothing to
// forget.
func forget(l *link.Proxy) { _, _ = l.HalfOpen() }

// forgetAny makes one link forget its connections.
func (w *testbed) forgetAny() {
	links := slices.Concat(w.clients, w.nodes)
	forget(links[w.random.IntN(len(links))])
}

// node chooses one.
func (w *testbed) node() int { return w.random.IntN(w.Size()) }

// id asks for the id of a node, until it has told the others where it is.
func (w *testbed) id(t *testing.T, node int) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), chaosTimeout)
	defer cancel()
	for {
		nodes, err := w.ns.Nodes(ctx)
		if err != nil {
			t.Fatalf("ask for the nodes, of which node %d is to be one: %v", node+1, err)
		}
		for _, n := range nodes {
			if w.Index(n.PyroAddress) == node {
				return n.ID
			}
		}
	}
}

// goesOn returns when n more writes were acknowledged, however slow the machine is.
func (w *testbed) goesOn(t *testing.T, n int) {
	t.Helper()
	for range n {
		ctx, cancel := context.WithTimeout(t.Context(), chaosTimeout)
		ok := w.ledger.AwaitUntil(ctx, 1)
		cancel()
		if !ok {
			t.Fatalf("no write for %v", chaosTimeout)
		}
	}
}

// whileDown ends a node with a signal, calls f with its id, and starts it again.
func (w *testbed) whileDown(t *testing.T, node int, s syscall.Signal, f func(id string)) {
	t.Helper()
	id := w.id(t, node)
	if err := w.End(node, s); err != nil {
		t.Fatal(err)
	}
	f(id)
	w.goesOn(t, 5)
	w.restart(t, node)
}

// whileHanging stops a node, calls f with its id, and lets it go on.
func (w *testbed) whileHanging(t *testing.T, node int, f func(id string)) {
	t.Helper()
	id := w.id(t, node)
	w.signal(t, node, syscall.SIGSTOP)
	f(id)
	w.goesOn(t, 5)
	w.signal(t, node, syscall.SIGCONT)
}

func (w *testbed) signal(t *testing.T, node int, s syscall.Signal) {
	t.Helper()
	if err := w.Signal(node, s); err != nil {
		t.Fatal(err)
	}
}

// transfer hands leadership to a node.  That may fail; what counts is that writes go on.  To one
// that was told to hang it may succeed: the kernel stops the threads of a process one after the
// other, on a busy machine some milliseconds later, and it may have led already.
func (w *testbed) transfer(t *testing.T, id string) {
	if err := w.ns.TransferLeadership(t.Context(), id); err != nil {
		t.Logf("transfer to %s: %v", id, err)
	}
}

// mustRefuse asks for a transfer to a node that is dead.
func (w *testbed) mustRefuse(t *testing.T, id string) {
	t.Helper()
	if err := w.ns.TransferLeadership(t.Context(), id); err == nil {
		t.Errorf("transfer to %s, which is dead: got nil, want a refusal", id)
	}
}

// remove takes a node out of the cluster.  A removal is refused while too few of the others answer,
// as after an election.
func (w *testbed) remove(t *testing.T, id string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), chaosTimeout)
	defer cancel()
	for {
		err := w.ns.RemoveNode(ctx, id)
		if err == nil {
			return
		}
		t.Logf("removal of %s: %v", id, err)
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			t.Fatalf("removal of %s: %v", id, err)
		}
	}
}

func (w *testbed) emptyDisk(t *testing.T, node int) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(w.Dir, fmt.Sprintf("node%d", node+1), "*"))
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files { // the directory itself may be a disk
		if err := os.RemoveAll(f); err != nil {
			t.Fatal(err)
		}
	}
}

// eventsLost deletes some files of a node while it is down, and returns when the node has got the
// events from the others.
func eventsLost(t *testing.T, w *testbed) {
	node := w.node()
	c := connectEvents(t, w.Addresses()[node])
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), chaosTimeout)
	defer cancel()
	if _, err := c.Read(ctx, workload.Topic, 1); err != nil { // waits for the first event
		t.Fatalf("first durable event: %v", err)
	}
	w.whileDown(t, node, syscall.SIGKILL, func(string) {
		files, err := filepath.Glob(filepath.Join(w.Dir, fmt.Sprintf("node%d", node+1), "topics", "*", "*"))
		if err != nil || len(files) == 0 {
			t.Fatalf("files of events: got %q, %v", files, err)
		}
		for _, i := range w.random.Perm(len(files))[:1+len(files)/2] {
			if err := os.Remove(files[i]); err != nil {
				t.Fatal(err)
			}
		}
	})
	workload.ReadTopic(t, at(w.Addresses()[node]), workload.Topic)
}

func diskCopied(t *testing.T, w *testbed) {
	dir := filepath.Join(t.TempDir(), "copy")
	w.copyDisk(t, w.node(), dir, w.random.IntN(2) == 0)
	twin, err := w.LaunchCopy(dir)
	if err != nil {
		t.Fatal(err)
	}
	w.goesOn(t, 100)
	mustHaveEnded(t, twin, dir)
}

func allKilled(t *testing.T, w *testbed) {
	if err := w.Stop(syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	w.restart(t, 0, 1, 2)
}

// hangsInTransfer stops a node at some moment of a transfer to it.
func hangsInTransfer(t *testing.T, w *testbed) {
	node := w.node()
	id := w.id(t, node)
	done := make(chan struct{})
	go func() {
		defer close(done)
		w.transfer(t, id)
	}()
	time.Sleep(time.Duration(w.random.IntN(20)) * time.Millisecond) // the fault itself: a moment by chance
	w.signal(t, node, syscall.SIGSTOP)
	w.goesOn(t, 5)
	w.signal(t, node, syscall.SIGCONT)
	<-done
}

// removedWhileHanging removes a node that hangs: it ends by itself when it goes on, and comes back
// with an empty disk.
func removedWhileHanging(t *testing.T, w *testbed) {
	node := w.node()
	w.whileHanging(t, node, func(id string) { w.remove(t, id) })
	const none = syscall.Signal(0)
	if err := w.End(node, none); err != nil {
		t.Fatalf("a node that was removed while it hung goes on: %v", err)
	}
	w.emptyDisk(t, node)
	w.restart(t, node)
}
