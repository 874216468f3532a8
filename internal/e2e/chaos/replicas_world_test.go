package chaos

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/spawn"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/replica"
)

// The environment of a process that is a replica: the nodes, and options as JSON.
const (
	replicaNodes   = "CHAOS_REPLICA_NODES"
	replicaOptions = "CHAOS_REPLICA_OPTIONS"
)

// sharedOptions are those of a replica that tests choose.
type sharedOptions struct {
	SnapshotCalls int
	Primary       bool
}

const sharedName = "chaos.shared"

// shared is a replicated object: a counter, a register, and a bank.  Each call that changes it has
// an id, so that calls which run twice are seen.
type shared struct {
	Counter  int
	Register string
	Accounts []int
	Ran      map[string]int // calls, by id
}

const accounts = 8

// Add adds to the counter, and returns it.
func (s *shared) Add(id string, n int) int {
	s.Ran[id]++
	s.Counter += n
	return s.Counter
}

// Swap sets the register, and returns what it had.
func (s *shared) Swap(id, value string) string {
	s.Ran[id]++
	old := s.Register
	s.Register = value
	return old
}

// Move moves money from an account to another, unless that has too little.
func (s *shared) Move(id string, from, to, amount int) error {
	s.Ran[id]++
	if s.Accounts[from] < amount {
		return python.ValueError.New("account %d has %d, want %d", from, s.Accounts[from], amount)
	}
	s.Accounts[from] -= amount
	s.Accounts[to] += amount
	return nil
}

// Bump only counts, for measurements.
func (s *shared) Bump() int {
	s.Counter++
	return s.Counter
}

func (s *shared) Count() int                { return s.Counter }
func (s *shared) Read() string              { return s.Register }
func (s *shared) Balances() []int           { return s.Accounts }
func (s *shared) Snapshot() ([]byte, error) { return json.Marshal(s) }
func (s *shared) Restore(state []byte) error {
	*s = shared{}
	return json.Unmarshal(state, s)
}

// State returns all of it.
func (s *shared) State() (string, error) {
	state, err := s.Snapshot()
	return string(state), err
}

func newShared() *shared {
	s := &shared{Accounts: make([]int, accounts), Ran: make(map[string]int)}
	for i := range s.Accounts {
		s.Accounts[i] = 100
	}
	return s
}

// runReplica serves a replica of a shared object.
func runReplica(ctx context.Context) error {
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGTERM)
	defer stop()
	var chosen sharedOptions
	if err := json.Unmarshal([]byte(os.Getenv(replicaOptions)), &chosen); err != nil {
		return err
	}
	opts := replica.Options{SnapshotCalls: chosen.SnapshotCalls, Primary: chosen.Primary, ServeOptions: naming.ServeOptions{
		Nodes: strings.Split(os.Getenv(replicaNodes), ","),
		Object: expose.Options{Contracts: map[string]expose.Contract{
			"count": expose.ReadOnly, "read": expose.ReadOnly, "balances": expose.ReadOnly, "state": expose.ReadOnly,
		}},
		Ready: func(uris map[string]python.URI) { fmt.Println("serving", uris[sharedName]) },
	}}
	return replica.Serve(ctx, sharedName, newShared(), opts)
}

// startReplica starts a process that is a replica.  It ends with the test.
func startReplica(t testing.TB, nodes []string, name string, opts sharedOptions) *spawn.Process {
	t.Helper()
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	chosen, err := json.Marshal(opts)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(program)
	cmd.Env = append(os.Environ(), replicaNodes+"="+strings.Join(nodes, ","), replicaOptions+"="+string(chosen))
	p := launch(t, name, cmd)
	t.Cleanup(func() {
		if strings.Contains(p.Tail(), "DATA RACE") {
			t.Error("a data race in a replica")
		}
	})
	return p
}

// awaitServing returns the address of a replica when it takes calls.
func awaitServing(t testing.TB, p *spawn.Process) python.URI {
	t.Helper()
	line, err := p.Line(t.Context(), "serving ")
	if err != nil {
		t.Fatal(err)
	}
	uri, err := python.ParseURI(strings.TrimPrefix(line, "serving "))
	if err != nil {
		t.Fatal(err)
	}
	return uri
}
