package agents

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/pyro-cluster/pyro-cluster/agents"
	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/replica"
)

var (
	agentCount = flag.Int("agents.count", 100, "agents that hop between the hosts")
	hopCount   = flag.Int("agents.hops", 10, "hops of each")
	seed       = flag.Uint64("agents.seed", 0, "of the faults; 0 draws one")
)

func TestMain(m *testing.M) {
	if os.Getenv(echoVariable) == "" {
		goleak.VerifyTestMain(m)
		return
	}
	if err := runEcho(context.Background()); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// testbed is a cluster with hosts for agents.
type testbed struct {
	*spawn.Cluster
	names *naming.Client
	agents.Client
	dir     string
	temp    string // TMPDIR of the hosts
	key     agents.Key
	signers string   // file
	flags   []string // extra flags for the hosts

	mu    sync.Mutex
	hosts map[string]*spawn.Process
}

// startTestbed starts three nodes, which end with the test.
func startTestbed(t testing.TB, flags ...string) *testbed {
	t.Helper()
	dir := t.TempDir()
	// For what hosts leave that are killed: t.TempDir may be too long for the name of a socket.
	temp, err := os.MkdirTemp("", "agents-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(temp) })
	program := e2e.Program(t)
	w := &testbed{Cluster: &spawn.Cluster{Program: program, Dir: dir}, dir: dir, temp: temp, flags: flags, hosts: make(map[string]*spawn.Process)}
	t.Cleanup(func() {
		for i := range w.Size() {
			if t.Failed() {
				t.Logf("node%d:\n%s", i+1, w.Tail(i))
			}
		}
		if err := w.Stop(syscall.SIGKILL); err != nil {
			t.Error(err)
		}
	})
	if err := w.Start(t.Context(), 3); err != nil {
		t.Fatal(err)
	}
	if w.names, err = naming.NewClient(w.Addresses(), naming.ClientOptions{Timeout: 20 * time.Second}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { w.names.Close() })
	w.Client = agents.Client{Names: w.names}
	if w.key, err = agents.NewKey("joe"); err != nil {
		t.Fatal(err)
	}
	w.signers = filepath.Join(dir, "signers")
	if err := os.WriteFile(w.signers, []byte(w.key.Line()), 0o600); err != nil {
		t.Fatal(err)
	}
	return w
}

// startHost starts a host, which ends with the test.
func (w *testbed) startHost(t testing.TB, name string) {
	t.Helper()
	args := append([]string{"agent", "host", name, "--signers", w.signers, "--ns", strings.Join(w.Addresses(), ",")}, w.flags...)
	cmd := exec.Command(w.Program, args...)
	cmd.Env = append(os.Environ(), "XDG_CACHE_HOME="+filepath.Join(w.dir, "cache"), "TMPDIR="+w.temp)
	p, err := spawn.Start(name, cmd)
	if err != nil {
		t.Fatal(err)
	}
	w.mu.Lock()
	w.hosts[name] = p
	w.mu.Unlock()
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("%s:\n%s", name, p.Tail())
		}
		p.End(syscall.SIGKILL)
	})
}

// awaitHost waits until a host has its name.
func (w *testbed) awaitHost(t testing.TB, name string) {
	t.Helper()
	for {
		_, err := w.names.Lookup(t.Context(), name)
		if err == nil {
			return
		}
		if t.Context().Err() != nil {
			t.Fatal(err)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// Send is [agents.Client.Send] that outlasts the loss of a host's lease.  With the short TTLs of
// these tests, any stall of the machine causes one.
func (w *testbed) Send(ctx context.Context, host string, module []byte, state any, id string) (string, error) {
	for end := time.Now().Add(time.Minute); ; time.Sleep(20 * time.Millisecond) {
		got, err := w.Client.Send(ctx, host, module, state, id)
		isLost := errors.Is(err, python.NamingError) || errors.Is(err, python.ValueError) && strings.Contains(err.Error(), "lost its lease")
		if !isLost || time.Now().After(end) {
			return got, err
		}
	}
}

func (w *testbed) signed(t testing.TB, file string, may ...string) []byte {
	t.Helper()
	module, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	module, err = agents.Sign(module, w.key, may...)
	if err != nil {
		t.Fatal(err)
	}
	return module
}

// ledger is a replicated object, to which agents tell their hops.
type ledger struct {
	Hops   map[string]int    // how often each was told, by agent and number
	Fences map[string]uint64 // the highest of each agent
	Late   []string          // calls by a host whose fence was void
}

func newLedger() *ledger { return &ledger{Hops: map[string]int{}, Fences: map[string]uint64{}} }

// Note is told that an agent has hops left, by a host with a fence.
func (l *ledger) Note(agent string, left int, fence uint64) int {
	l.Hops[fmt.Sprint(agent, " ", left)]++
	if fence < l.Fences[agent] {
		l.Late = append(l.Late, fmt.Sprintf("%s at %d with fence %d after %d", agent, left, fence, l.Fences[agent]))
	}
	l.Fences[agent] = max(fence, l.Fences[agent])
	return len(l.Hops)
}

func (l *ledger) Snapshot() ([]byte, error) { return json.Marshal(l) }
func (l *ledger) Restore(state []byte) error {
	*l = ledger{}
	return json.Unmarshal(state, l)
}

// serveLedger serves a ledger until the function that it returns is called, which returns it.
func (w *testbed) serveLedger(t testing.TB) (stop func() *ledger) {
	t.Helper()
	l, ctx, served := newLedger(), t.Context(), make(chan error, 1)
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		served <- replica.Serve(ctx, "ledger", l, replica.Options{Nodes: w.Addresses()})
	}()
	return func() *ledger {
		cancel()
		if err := <-served; err != nil {
			t.Error(err)
		}
		return l
	}
}

const siteCount = 5

// TestAgentsSurvive lets agents hop between five hosts that are killed and paused at random.  None
// is lost, none runs at two hosts with valid fences, and the ledger gets each hop once.
func TestAgentsSurvive(t *testing.T) {
	w := startTestbed(t, "--ttl", "1s", "--max-agents", "100000")
	stop := w.serveLedger(t)
	w.awaitHost(t, "ledger")
	for i := range siteCount {
		w.startHost(t, fmt.Sprint("site.", i))
	}
	for i := range siteCount {
		w.awaitHost(t, fmt.Sprint("site.", i))
	}
	module := w.signed(t, "testdata/hopper.wasm", "call:ledger.note")
	ctx, cancel := context.WithCancel(t.Context())
	var faults sync.WaitGroup
	defer faults.Wait()
	defer cancel()
	start := time.Now()
	var sending sync.WaitGroup
	for sender := range 10 {
		sending.Go(func() {
			for i := sender; i < *agentCount; i += 10 {
				if _, err := w.Send(ctx, fmt.Sprint("site.", i%siteCount), module, *hopCount, fmt.Sprint("hopper", i)); err != nil {
					t.Errorf("send: %v", err)
				}
			}
		})
	}
	sending.Wait()
	t.Logf("%d agents were sent in %v", *agentCount, time.Since(start).Round(time.Millisecond))
	var done map[string]int
	faults.Go(func() { done = w.strike(ctx, t) })
	w.awaitEnd(t)
	took := time.Since(start)
	cancel()
	faults.Wait()
	l := stop()
	for i := range *agentCount {
		for left := 1; left <= *hopCount; left++ {
			if hop := fmt.Sprintf("hopper%d %d", i, left); l.Hops[hop] != 1 {
				t.Errorf("hop %s was told %d times, want once", hop, l.Hops[hop])
			}
		}
	}
	if want := *agentCount * *hopCount; len(l.Hops) != want {
		t.Errorf("the ledger has %d hops, want %d", len(l.Hops), want)
	}
	for _, late := range l.Late {
		t.Errorf("a host went on with an agent that another one had: %s", late)
	}
	if *agentCount >= 1000 && done["kill"]+done["pause"] == 0 { // fewer may end before the first fault
		t.Error("no host was killed or paused")
	}
	t.Logf("%d hops in %v, with these faults: %v", len(l.Hops), took.Round(time.Millisecond), done)
}

// strike kills and pauses hosts until ctx ends, and returns how often.
func (w *testbed) strike(ctx context.Context, t *testing.T) map[string]int {
	if *seed == 0 {
		*seed = rand.Uint64()
	}
	t.Logf("-agents.seed %d", *seed)
	random, done := rand.New(rand.NewPCG(*seed, 0)), map[string]int{}
	pause := func(d time.Duration) {
		select {
		case <-time.After(d):
		case <-ctx.Done():
		}
	}
	for ctx.Err() == nil {
		pause(time.Duration(random.IntN(800)) * time.Millisecond)
		name := fmt.Sprint("site.", random.IntN(siteCount))
		w.mu.Lock()
		host := w.hosts[name]
		w.mu.Unlock()
		if random.IntN(5) == 0 {
			node := random.IntN(w.Size())
			if err := w.Kill(node); err != nil {
				t.Errorf("kill node %d: %v", node, err)
			}
			done["kill a node"]++
			pause(time.Duration(random.IntN(2000)) * time.Millisecond)
			if err := w.Launch(node); err != nil {
				t.Errorf("launch node %d: %v", node, err)
			}
			if err := w.AwaitReady(t.Context(), node); err != nil {
				t.Errorf("await node %d: %v", node, err)
			}
			continue
		}
		if random.IntN(2) == 0 {
			host.End(syscall.SIGKILL)
			done["kill"]++
			pause(time.Duration(random.IntN(2000)) * time.Millisecond)
			w.startHost(t, name)
			continue
		}
		// Half of these are longer than the lease.
		if err := host.Signal(spawn.Pause); err != nil {
			t.Errorf("pause %s: %v", name, err)
		}
		done["pause"]++
		pause(time.Duration(random.IntN(2000)) * time.Millisecond)
		if err := host.Signal(spawn.Resume); err != nil {
			t.Errorf("resume %s: %v", name, err)
		}
	}
	return done
}

// awaitEnd waits until all agents have ended, and fails if one has failed.
func (w *testbed) awaitEnd(t *testing.T) {
	t.Helper()
	last, since := -1, time.Now()
	for {
		all, err := w.All(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		ended := 0
		for _, a := range all {
			switch a.Status {
			case agents.Ended:
				ended++
			case agents.Failed:
				t.Fatalf("%s has failed at %s: %s", a.ID, a.At, a.Reason)
			}
		}
		if len(all) != *agentCount {
			t.Fatalf("there are %d agents, want %d", len(all), *agentCount)
		}
		if ended == *agentCount {
			return
		}
		var steps int
		for _, a := range all {
			steps += int(a.Step)
		}
		if steps != last {
			last, since = steps, time.Now()
		}
		if time.Since(since) > time.Minute {
			for _, a := range all {
				if a.Status != agents.Ended {
					t.Logf("%+v", a)
				}
			}
			t.Fatalf("%d of %d agents have ended, and the others do not move", ended, *agentCount)
		}
		time.Sleep(200 * time.Millisecond)
	}
}

// TestReasons sends agents that do what they may not, and reads why they were stopped.
func TestReasons(t *testing.T) {
	t.Parallel()
	w := startTestbed(t, "--max-time", "300ms", "--max-memory", "1", "--may", "call:ledger.*")
	w.startHost(t, "site.0")
	w.awaitHost(t, "site.0")
	hopper, err := os.ReadFile("testdata/hopper.wasm")
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		name   string
		module []byte
		may    []string
		reason string
	}{
		{"computes too long", []byte(busy), nil, "it computed for more than 300ms"},
		{"wants much memory", []byte(strings.Replace(busy, "\x05\x03\x01\x00\x01", "\x05\x03\x01\x00\x20", 1)), nil, "it wants 2 MiB of memory, and may have 1 MiB"},
		{"its signer forbids it", hopper, []string{"call:stock.*"}, `it called ledger.note(), and its signer joe allows only ["call:stock.*"]`},
		{"the object does not exist", hopper, []string{"call:ledger.note"}, `it ended with exit code 1: failover: call note of ledger`},
		{"the host forbids it", []byte(strings.Replace(string(hopper), "ledger\x00", "Ledger\x00", 1)), []string{"call:*"}, "it called Ledger.note(), which the host site.0 does not allow"},
		{"the services of nodes", []byte(strings.Replace(string(hopper), "ledger\x00", "Pyro.x\x00", 1)), []string{"call:*"}, "it called Pyro.x.note(), and the services of nodes are not for agents"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			module, err := agents.Sign(tt.module, w.key, tt.may...)
			if err != nil {
				t.Fatal(err)
			}
			id, err := w.Send(t.Context(), "site.0", module, 1, "")
			if err != nil {
				t.Fatal(err)
			}
			a, err := w.Find(t.Context(), id)
			for ; err == nil && a.Status == agents.Running; a, err = w.Find(t.Context(), id) {
				time.Sleep(10 * time.Millisecond)
			}
			if err != nil || a.Status != agents.Failed || !strings.HasPrefix(a.Reason, tt.reason) {
				t.Errorf("got %+v, %v, want the reason %q", a, err, tt.reason)
			}
		})
	}
	w.checkTaken(t)
	w.checkTakenBack(t)
	stranger, err := agents.NewKey("joe")
	if err != nil {
		t.Fatal(err)
	}
	forged, err := agents.Sign(hopper, stranger)
	if err != nil {
		t.Fatal(err)
	}
	for want, module := range map[string][]byte{"the module is not signed": hopper, `the signature of the module is not by the key of "joe"`: forged} {
		if _, err := w.Send(t.Context(), "site.0", module, nil, ""); !errors.Is(err, python.SecurityError) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// checkTaken takes the entry of an agent away from its host, as another host does that takes the
// agent.  The host must not write its own view over that when the visit ends.
func (w *testbed) checkTaken(t *testing.T) {
	t.Helper()
	module, err := agents.Sign([]byte(busy), w.key)
	if err != nil {
		t.Fatal(err)
	}
	id, err := w.Send(t.Context(), "site.0", module, nil, "")
	if err != nil {
		t.Fatal(err)
	}
	e, err := w.names.Lookup(t.Context(), "site.0")
	if err != nil {
		t.Fatal(err)
	}
	host := core.NewProxy(e.URI, core.ProxyOptions{})
	defer host.Close()
	here := func() bool {
		var ids []string
		if err := host.Call(t.Context(), "list", &ids); err != nil {
			t.Fatal(err)
		}
		return slices.Contains(ids, id)
	}
	for !here() {
		if a, err := w.Find(t.Context(), id); err == nil && a.Status == agents.Failed { // its time ran out unseen
			if id, err = w.Send(t.Context(), "site.0", module, nil, ""); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Millisecond)
	}
	if _, err := w.names.Remove(t.Context(), "agent."+id); err != nil {
		t.Fatal(err)
	}
	for here() {
		time.Sleep(10 * time.Millisecond)
	}
	if a, err := w.Find(t.Context(), id); !errors.Is(err, agents.ErrUnknownAgent) {
		t.Errorf("a host has written the entry of an agent that it had lost: %+v, %v", a, err)
	}
}

// checkTakenBack ends an agent that computes, and asks for its state again.
func (w *testbed) checkTakenBack(t *testing.T) {
	t.Helper()
	module, err := agents.Sign([]byte(busy), w.key)
	if err != nil {
		t.Fatal(err)
	}
	id, err := w.Send(t.Context(), "site.0", module, "state", "")
	if err != nil {
		t.Fatal(err)
	}
	for range 2 { // it does not matter if the first answer is lost
		var state string
		if err := w.Recall(t.Context(), id, &state); err != nil || state != "state" {
			t.Errorf("recall: got %q, %v, want the state", state, err)
		}
	}
	var state string
	if err := w.Client.End(t.Context(), id, &state); err != nil || state != "state" {
		t.Errorf("end: got %q, %v, want the state", state, err)
	}
	if err := w.Client.End(t.Context(), id, nil); !errors.Is(err, agents.ErrUnknownAgent) {
		t.Errorf("end again: got %v, want ErrUnknownAgent", err)
	}
}

// TestExample runs the example, in which a stock Python program sends agents, and hosts are killed.
func TestExample(t *testing.T) {
	t.Parallel()
	cmd := exec.CommandContext(t.Context(), "../../../examples/agents/run.sh")
	cmd.Env = append(os.Environ(), "PORT=16490", "AGENTS=10")
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) } // it ends what it has started
	out, err := cmd.CombinedOutput()
	if err != nil || !strings.Contains(string(out), "wanted 120, brought back 120, missing in the stocks 120, brought back twice 0") {
		t.Errorf("got %v, and:\n%s", err, out)
	}
}

// recorder notes the fences with which it is called.
type recorder struct {
	mu     sync.Mutex
	fences []uint64       // each fence that was the highest when it came
	late   map[uint64]int // calls with others
}

func (r *recorder) Note(fence uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch n := len(r.fences); {
	case n == 0 || fence > r.fences[n-1]:
		r.fences = append(r.fences, fence)
	case fence < r.fences[n-1]:
		r.late[fence]++
	}
}

// await waits until so many hosts have called.
func (r *recorder) await(t *testing.T, n int) {
	t.Helper()
	for {
		r.mu.Lock()
		got := len(r.fences)
		r.mu.Unlock()
		if got >= n {
			return
		}
		if t.Context().Err() != nil {
			t.Fatalf("%d hosts have called, want %d", got, n)
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// TestPausedHost stops a host for longer than its lease, while an agent makes one call after the
// other to an object that knows neither numbers nor fences.  When the host goes on, it makes no
// call more, but the one that it was about to send.
func TestPausedHost(t *testing.T) {
	t.Parallel()
	w := startTestbed(t, "--ttl", "1s", "--max-calls", "60000", "--max-time", "1h")
	r := recorder{late: map[uint64]int{}}
	serving, stop := context.WithCancel(t.Context())
	served := make(chan error, 1)
	go func() {
		served <- naming.Serve(serving, map[string]any{"recorder": &r}, naming.ServeOptions{Nodes: w.Addresses()})
	}()
	defer func() {
		stop()
		if err := <-served; err != nil {
			t.Error(err)
		}
	}()
	w.awaitHost(t, "recorder")
	for _, name := range []string{"site.0", "site.1"} {
		w.startHost(t, name)
		w.awaitHost(t, name)
	}
	id, err := w.Send(t.Context(), "site.0", w.signed(t, "testdata/caller.wasm", "call:recorder.note"), nil, "")
	if err != nil {
		t.Fatal(err)
	}
	for i := range 4 {
		r.await(t, i+1)
		a, err := w.Find(t.Context(), id)
		if err != nil || a.Status != agents.Running {
			t.Fatalf("%+v, %v", a, err)
		}
		if err := w.hosts[a.At].Signal(spawn.Pause); err != nil {
			t.Fatal(err)
		}
		r.await(t, i+2) // the other host has the agent
		if err := w.hosts[a.At].Signal(spawn.Resume); err != nil {
			t.Fatal(err)
		}
		for back := false; !back; { // it has noticed, and has registered its name anew
			e, err := w.names.Lookup(t.Context(), a.At)
			if err != nil && !errors.Is(err, naming.ErrUnknownName) {
				t.Fatal(err)
			}
			back = err == nil && e.Revision > 0
			time.Sleep(10 * time.Millisecond)
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for fence, calls := range r.late {
		if calls > 1 {
			t.Errorf("a host made %d calls for an agent that it had lost: fence %d of %v", calls, fence, r.fences)
		}
	}
}

// shelf is the stock that the agent of the example asks for things.
type shelf struct{}

func (shelf) Take() string { return "a thing" }

// TestCommands does with the command line what docs/go/agents.md says.
func TestCommands(t *testing.T) {
	t.Parallel()
	w := startTestbed(t)
	serving, stop := context.WithCancel(t.Context())
	served := make(chan error, 1)
	go func() {
		served <- naming.Serve(serving, map[string]any{"stock.site.0": shelf{}}, naming.ServeOptions{Nodes: w.Addresses()})
	}()
	defer func() {
		stop()
		if err := <-served; err != nil {
			t.Error(err)
		}
	}()
	w.awaitHost(t, "stock.site.0")
	collector := filepath.Join(w.dir, "collector.wasm")
	build := exec.CommandContext(t.Context(), "go", "build", "-o", collector, "../../../examples/agents/collector")
	build.Env = append(os.Environ(), "GOOS=wasip1", "GOARCH=wasm", "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build: %v\n%s", err, out)
	}
	run := func(args ...string) (string, error) {
		cmd := exec.CommandContext(t.Context(), w.Program, append([]string{"agent"}, args...)...)
		cmd.Dir = w.dir
		cmd.Env = append(os.Environ(), "PCLUSTER_NS="+strings.Join(w.Addresses(), ","), "PCLUSTER_TIMEOUT=60s")
		out, err := cmd.CombinedOutput()
		return strings.TrimSpace(string(out)), err
	}
	if out, err := run("keygen", "ann"); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	w.signers = filepath.Join(w.dir, "ann.pub")
	w.startHost(t, "site.0")
	w.awaitHost(t, "site.0")
	id, err := run("send", collector, "--to", "PYRONAME:site.0", "--key", "ann.key", "--may", "call:stock.*", "--state", `{"Things": ["a coat"]}`)
	if err != nil {
		t.Fatalf("%v: %s", err, id)
	}
	// A call waits until the agent has come to rest, but not as long as a busy machine compiles it.
	for range 10 {
		if out, _ := run("call", id, "things"); !strings.Contains(out, "does not wait for calls") {
			break
		}
	}
	for _, tt := range []struct{ args, want string }{
		{"call " + id + " things", `"a coat"`},
		{"call " + id + " things", `"a thing"`},
		{"where " + id, "site.0  waiting"},
		{"where " + id + " -o json", `"status": "waiting"`},
		{"list", id},
		{"recall " + id, `"a thing"`},
		{"list", "ended"},
		{"end " + id, `"a thing"`},
		{"where " + id, `there is no such agent: ` + id + `: see "pyro-cluster agent list"`},
		{"keygen ann", "ann.key: file exists"},
		{"send collector.wasm --to site.0", "--key is missing"},
		{"send collector.wasm --to site.0 --key ann.key --may stock", "may only call objects"},
		{"send ann.pub --to site.0 --key ann.key", "no WebAssembly module"},
	} {
		if out, err := run(strings.Fields(tt.args)...); !strings.Contains(out, tt.want) {
			t.Errorf("agent %s: got %v, %s, want %q", tt.args, err, out, tt.want)
		}
	}
	if err := w.hosts["site.0"].End(syscall.SIGTERM); err != nil {
		t.Errorf("a host that is stopped: %v", err)
	}
	if _, err := w.names.Lookup(t.Context(), "site.0"); !errors.Is(err, naming.ErrUnknownName) {
		t.Errorf("the name of a host that was stopped: got %v, want ErrUnknownName", err)
	}
}

// TestAllHostsDie: agents wait for a host while there is none, and the first one that comes takes
// them.  A host whose name is taken away gives its agents back.
func TestAllHostsDie(t *testing.T) {
	t.Parallel()
	w := startTestbed(t, "--ttl", "1s", "--max-time", "1h")
	w.startHost(t, "site.0")
	w.awaitHost(t, "site.0")
	module, err := agents.Sign([]byte(busy), w.key)
	if err != nil {
		t.Fatal(err)
	}
	id, err := w.Send(t.Context(), "site.0", module, nil, "")
	if err != nil {
		t.Fatal(err)
	}
	arrives := func(site string, within time.Duration) bool {
		t.Helper()
		for end := time.Now().Add(within); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
			a, err := w.Find(t.Context(), id)
			if err != nil || a.Status != agents.Running {
				t.Fatalf("%+v, %v", a, err)
			}
			if a.At == site {
				return true
			}
		}
		return false
	}
	w.hosts["site.0"].End(syscall.SIGKILL)
	w.startHost(t, "site.1")
	if !arrives("site.1", 2*time.Minute) {
		t.Fatal("the first host that comes does not take the agent")
	}
	w.startHost(t, "site.2")
	w.awaitHost(t, "site.2")
	// site.1 soon registers again, and keeps the agent if site.2 has not taken it by then.
	for range 30 {
		if _, err := w.names.Remove(t.Context(), "site.1"); err != nil {
			t.Fatal(err)
		}
		if arrives("site.2", 2*time.Second) {
			return
		}
	}
	t.Error("the agent stays at a host whose name is taken away")
}
