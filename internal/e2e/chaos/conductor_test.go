package chaos

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/internal/node/conductor"
)

// replicatedObject is an object of three stock Pyro servers, whose clients are stock programs as
// well.
type replicatedObject struct {
	*spawn.Cluster
	ctx     context.Context // ends with the timeout of the test
	script  string          // the program that the members run
	hosts   []string
	port    string
	members []*spawn.Process
}

// python starts a script.  Those of testdata end with their standard input.
func (b *replicatedObject) python(t *testing.T, name, script string, args ...string) (*spawn.Process, io.Closer) {
	t.Helper()
	interpreter := e2e.Python(t)
	cmd := exec.Command(interpreter, append([]string{script}, args...)...)
	cmd.Env = append(append(os.Environ(), b.PyroEnv()...), "PYTHONPATH="+strings.Join([]string{filepath.Join("..", "..", "..", "examples", "replicated"), filepath.Join("..", "interop", "testdata")}, string(os.PathListSeparator)), "PYTHONDONTWRITEBYTECODE=1")
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	return launch(t, name, cmd), in
}

// launch starts a member, which knows nothing.
func (b *replicatedObject) launch(t *testing.T, i int) {
	t.Helper()
	b.members[i], _ = b.python(t, "member"+strconv.Itoa(i+1), b.script, b.hosts[i], b.port)
	if _, err := b.members[i].Line(b.ctx, "serving "); err != nil {
		t.Fatal(err)
	}
}

// startReplicated starts a cluster and three members, and makes them one object.
func startReplicated(t *testing.T, name, script string) (b *replicatedObject, uris []string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute) // far more than it takes
	t.Cleanup(cancel)
	b = &replicatedObject{Cluster: startCluster(t), ctx: ctx, script: script, hosts: []string{"127.0.2.1", "127.0.2.2", "127.0.2.3"}, members: make([]*spawn.Process, 3)}
	_, b.port, _ = strings.Cut(b.Addresses()[0], ":")
	for i, host := range b.hosts {
		b.launch(t, i)
		uris = append(uris, "PYRO:"+name+"@"+host+":"+b.port)
	}
	b.run(t, append([]string{"replicate", name, "--mode", "active", "--state", "get_state,set_state"}, uris...)...)
	return b, uris
}

// run runs a command of the program.
func (b *replicatedObject) run(t *testing.T, args ...string) string {
	t.Helper()
	args = append(args, "--ns", strings.Join(b.Addresses(), ","))
	out, err := exec.CommandContext(b.ctx, b.Program, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%q: %v\n%s", args, err, out)
	}
	return string(out)
}

// bankState is the state of a member.
type bankState struct {
	Balances map[string]int
	Runs     map[string]int
}

func (b *replicatedObject) accountsOf(t *testing.T, uri string) (a bankState) {
	t.Helper()
	parsed, err := python.ParseURI(uri)
	if err != nil {
		t.Fatal(err)
	}
	p := core.NewProxy(parsed, core.ProxyOptions{})
	defer p.Close()
	if err := p.Call(b.ctx, "balances", &a.Balances); err != nil {
		t.Fatal(err)
	}
	if err := p.Call(b.ctx, "runs", &a.Runs); err != nil {
		t.Fatal(err)
	}
	return a
}

// TestReplicatedObject kills and stops members and nodes of a replicated object while stock clients
// move money.  The total stays, each call that was answered has run once on every member, and all
// members are alike in the end.
func TestReplicatedObject(t *testing.T) {
	t.Parallel()
	b, uris := startReplicated(t, "bank", filepath.Join("testdata", "replicated_bank.py"))
	ns := connect(t, b.Addresses())
	defer ns.Close()
	names := []string{"irmen", "guido", "ada", "grace"}
	deposit := func(address string, amount int) {
		t.Helper()
		uri, err := python.ParseURI("PYRO:bank@" + address)
		if err != nil {
			t.Fatal(err)
		}
		p := core.NewProxy(uri, core.ProxyOptions{})
		defer p.Close()
		for _, name := range names {
			if err := p.Call(b.ctx, "deposit", nil, name, amount); err != nil {
				t.Fatal(err)
			}
		}
	}
	deposit(b.Addresses()[0], 100)

	var clients []*spawn.Process
	var ends []io.Closer
	for i := range 4 {
		client, end := b.python(t, "client"+strconv.Itoa(i+1), filepath.Join("testdata", "replicated_client.py"), append([]string{strconv.Itoa(i)}, names...)...)
		clients, ends = append(clients, client), append(ends, end)
	}
	moved := func() {
		t.Helper()
		for _, c := range clients {
			if _, err := c.Line(b.ctx, "moved"); err != nil {
				t.Fatal(err)
			}
		}
	}
	moved()
	for round := range 3 {
		i := round % 3
		if err := b.members[i].End(syscall.SIGKILL); err != nil {
			t.Fatal(err)
		}
		moved()
		leader := leaderIndex(t, b.Cluster, ns, -1)
		if round == 1 { // it wakes up when another one leads
			b.Signal(leader, syscall.SIGSTOP)
			other := (leader + 1) % 3
			others := connect(t, []string{b.Addresses()[other]})
			leaderIndex(t, b.Cluster, others, leader)
			others.Close()
			deposit(b.Addresses()[other], 0) // the clients of the node that stands still wait
			b.Signal(leader, syscall.SIGCONT)
		} else if err := b.Kill(leader); err != nil {
			t.Fatal(err)
		}
		moved()
		b.launch(t, i)
		moved()
		if round != 1 {
			if err := b.Launch(leader); err != nil {
				t.Fatal(err)
			}
			if err := b.AwaitReady(b.ctx, leader); err != nil {
				t.Fatal(err)
			}
		}
		moved()
	}

	for _, end := range ends {
		end.Close()
	}
	answered, unknown := make(map[string]bool), make(map[string]bool)
	for _, c := range clients {
		line, err := c.Line(b.ctx, "result ")
		if err != nil {
			t.Fatal(err)
		}
		var result struct {
			Answered, Unknown []string
			Longest           float64
		}
		if err := json.Unmarshal([]byte(line), &result); err != nil {
			t.Fatal(err)
		}
		for _, call := range result.Answered {
			answered[call] = true
		}
		for _, call := range result.Unknown {
			unknown[call] = true
		}
		t.Logf("%d calls answered, %d lost with a connection, longest wait %.0f ms", len(result.Answered), len(result.Unknown), 1000*result.Longest)
	}
	b.awaitStep(t, "bank")

	first := b.accountsOf(t, uris[0])
	total := 0
	for _, balance := range first.Balances {
		total += balance
	}
	if want := 100 * len(names); total != want {
		t.Errorf("total %d, want %d: %v", total, want, first.Balances)
	}
	for call := range answered {
		if n := first.Runs[call]; n != 1 {
			t.Errorf("call %s was answered, and ran %d times", call, n)
		}
	}
	for call, n := range first.Runs {
		if n != 1 || !answered[call] && !unknown[call] {
			t.Errorf("call %s ran %d times; answered: %v", call, n, answered[call])
		}
	}
	for _, uri := range uris[1:] {
		if got := b.accountsOf(t, uri); !reflect.DeepEqual(got, first) {
			t.Errorf("%s has another state than %s: %v and %v", uri, uris[0], got.Balances, first.Balances)
		}
	}
}

// TestReplicatedKinds calls an object in all ways that Pyro5 has, with each serializer.  Then it
// starts the members anew, one after the other, and at last all members and all nodes at once.  It
// finds all values as they were.
func TestReplicatedKinds(t *testing.T) {
	t.Parallel()
	b, _ := startReplicated(t, "thing", filepath.Join("testdata", "replicated_thing.py"))
	serializers := []string{"serpent", "marshal", "json", "msgpack"}
	check := func(args ...string) {
		t.Helper()
		client, _ := b.python(t, args[0], filepath.Join("testdata", "replicated_kinds.py"), args...)
		for {
			line, err := client.Line(b.ctx, "{")
			if err != nil {
				t.Fatalf("%q: %v", args, err)
			}
			var c struct{ Check, Error string }
			if err := json.Unmarshal([]byte("{"+line), &c); err != nil {
				t.Fatalf("%q: %v", line, err)
			}
			if c.Error != "" {
				t.Errorf("%q: %s: %s", args, c.Check, c.Error)
			}
			if c.Check == "" {
				return
			}
		}
	}
	for _, s := range serializers {
		check(s)
	}
	for i := range b.members {
		if err := b.members[i].End(syscall.SIGKILL); err != nil {
			t.Fatal(err)
		}
		b.launch(t, i)
		b.awaitStep(t, "thing")
	}
	for _, s := range serializers {
		check(s, "again")
	}
	for i, m := range b.members { // all at once: the log has the state
		if err := errors.Join(m.End(syscall.SIGKILL), b.Kill(i)); err != nil {
			t.Fatal(err)
		}
	}
	for i := range b.members {
		if err := b.Launch(i); err != nil {
			t.Fatal(err)
		}
		b.launch(t, i)
	}
	for i := range b.members {
		if err := b.AwaitReady(b.ctx, i); err != nil {
			t.Fatal(err)
		}
	}
	b.awaitStep(t, "thing")
	for _, s := range serializers {
		check(s, "again")
	}
	ns := connect(t, b.Addresses())
	defer ns.Close()
	thing := failover.New("thing", ns, failover.Options{}) // Go programs find the nodes by the name as well
	defer thing.Close()
	var text string
	if err := thing.Call(b.ctx, "take", &text, "a text"); err != nil || text != "ä" {
		t.Errorf("a Go client: got %q, %v", text, err)
	}
}

// TestReplicatedExample runs the programs of examples/replicated.
func TestReplicatedExample(t *testing.T) {
	t.Parallel()
	example := filepath.Join("..", "..", "..", "examples", "replicated")
	b, _ := startReplicated(t, "bank", filepath.Join(example, "bank.py"))
	client, _ := b.python(t, "client", filepath.Join(example, "client.py"))
	if _, err := client.Line(b.ctx, "1000 transfers, total 300 "); err != nil {
		t.Error(err)
	}
}

// TestReplicatedIsRestored loses the disks of all nodes, and the members, whose state is in the
// backup.
func TestReplicatedIsRestored(t *testing.T) {
	t.Parallel()
	b, _ := startReplicated(t, "bank", filepath.Join("..", "..", "..", "examples", "replicated", "bank.py"))
	deposit := func(amount, want string) {
		t.Helper()
		if got := run(t, b.Cluster, "call", "PYRONAME:bank", "deposit", "irmen", amount, "--ns", b.Addresses()[0]); got != want {
			t.Errorf("balance after %s more: got %s, want %s", amount, got, want)
		}
	}
	deposit("100", "100")
	file := filepath.Join(t.TempDir(), "backup")
	b.run(t, "backup", "save", file)
	deposit("10", "110")
	for _, m := range b.members {
		if err := m.End(syscall.SIGKILL); err != nil {
			t.Fatal(err)
		}
	}
	loseDisks(t, b.Cluster, file)
	for i := range b.members {
		b.launch(t, i)
	}
	b.run(t, "replicate", "resume", "bank")
	b.awaitStep(t, "bank")
	deposit("1", "101")
}

// awaitStep waits until all members have run all calls.
func (b *replicatedObject) awaitStep(t *testing.T, name string) {
	t.Helper()
	for {
		out := b.run(t, "replicate", "status", name, "-o", "json")
		var s conductor.Status
		if err := json.Unmarshal([]byte(out), &s); err != nil {
			t.Fatalf("%s: %v", out, err)
		}
		behind := 0
		for _, m := range s.Members {
			if !m.InStep {
				behind++
			}
			behind += m.Behind
		}
		if behind == 0 {
			if s.Repaired > 0 || len(s.Different) > 0 {
				t.Errorf("members disagreed: %s", out)
			}
			return
		}
		if b.ctx.Err() != nil {
			t.Fatalf("a member is behind: %s", out)
		}
	}
}
