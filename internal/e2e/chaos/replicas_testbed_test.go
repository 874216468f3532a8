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
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e/workload"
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

// runReplica serves a replica of a shared object.
func runReplica(ctx context.Context) error {
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGTERM)
	defer stop()
	var chosen sharedOptions
	if err := json.Unmarshal([]byte(os.Getenv(replicaOptions)), &chosen); err != nil {
		return err
	}
	opts := replica.Options{
		SnapshotCalls: chosen.SnapshotCalls, Primary: chosen.Primary,
		Nodes: strings.Split(os.Getenv(replicaNodes), ","),
		Object: expose.Options{Contracts: map[string]expose.Contract{
			"count": expose.ReadOnly, "read": expose.ReadOnly, "balances": expose.ReadOnly, "state": expose.ReadOnly,
		}},
		Ready: func(uris map[string]python.URI) { fmt.Println("serving", uris[sharedName]) },
	}
	return replica.Serve(ctx, sharedName, workload.NewShared(), opts)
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
