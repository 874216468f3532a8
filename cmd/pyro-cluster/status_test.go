package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
)

// TestNodesFail stops two of three nodes, one after the other.  The exit code of cluster status
// tells how bad it is, and the last node answers lookups as its --consistency allows.
func TestNodesFail(t *testing.T) {
	t.Parallel()
	p := testport.Reserve(t, 1, 2)
	raft := fmt.Sprintf("localhost:%d,localhost:%d,localhost:%d", p, p+1, p+2)
	var nodes []*command
	for i := range 3 {
		nodes = append(nodes, start(t, "server", "--data-dir", t.TempDir(), "--name", fmt.Sprint("node", i), "--port", "0", "--raft-port", fmt.Sprint(p+i),
			"--http-port", "0", "--expect", "3", "--join", raft, "--consistency", "age=1h", "--log-level", "error"))
	}
	uri := uriOf(t, nodes[0].line("URI = "))
	ns := join(uri.Host, uri.Port)
	for _, n := range nodes {
		n.line("ready")
	}
	publishedNodes(t, ns, 3)
	const bank = "PYRO:bank@localhost:7000"
	must(t, "ns", "register", "bank", bank, "--ns", ns)
	must(t, "ns", "lookup", "bank", "--consistency", "linearizable", "--ns", ns) // now this node has it

	status := func(what string, code int, mentions string) {
		t.Helper()
		eventually(t, "status "+what, "as wanted", func() string {
			r := cli(t, "cluster", "status", "--ns", ns)
			if r.code != code || !strings.Contains(r.stdout, mentions) {
				return fmt.Sprintf("%+v, not exit %d and %s", r, code, mentions)
			}
			return "as wanted"
		})
	}
	status("of three nodes", env.ExitOK, "All is well")
	nodes[2].stop()
	status("without one node", env.ExitFailed, "node2")
	nodes[1].stop()
	status("without a quorum", env.ExitUnreachable, "No quorum")

	if got := must(t, "ns", "lookup", "bank", "--ns", ns); got != bank {
		t.Errorf("a lookup that leaves the choice to the node: got %q, want %q", got, bank)
	}
	if r := cli(t, "ns", "lookup", "bank", "--consistency", "linearizable", "--timeout", "300ms", "--ns", ns); r.code != env.ExitUnreachable {
		t.Errorf("a linearizable lookup: got %+v, want exit 3", r)
	}
}
