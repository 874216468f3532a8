//go:build upgrade

package chaos

import (
	"context"
	"fmt"
	"slices"
	"syscall"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e/workload"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// upgrade is a cluster whose nodes run two programs.
type upgrade struct {
	*spawn.Cluster
	present string // the program of this commit
	holding string // the program that gets --hold-format, if any
	ns      *naming.Client
	ledger  *workload.Ledger
	names   int // how many mustWork has registered
}

// start starts three nodes of an old program, on the data directories in dir.
func (u *upgrade) start(t *testing.T, old, dir string) {
	t.Helper()
	u.present, u.ledger = e2e.Program(t), workload.NewLedger()
	c := chooseStores(t, &spawn.Cluster{Program: old, Dir: dir}, newSeed())
	storeFlags := c.NodeFlags
	c.NodeFlags = func(i int) (flags []string) {
		if c.Program == u.present { // a release must read whichever store it finds
			flags = storeFlags(i)
		}
		if c.Program == u.holding {
			flags = append(flags, "--hold-format")
		}
		return flags
	}
	u.Cluster = start(t, c)
	u.ns = connect(t, u.Addresses())
	t.Cleanup(func() { u.ns.Close() })
}

// stop ends node i in order.
func (u *upgrade) stop(t *testing.T, i int) {
	t.Helper()
	if err := u.End(i, syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
}

// launch starts node i with a program, and waits until it is ready.
func (u *upgrade) launch(ctx context.Context, t *testing.T, i int, program string) {
	t.Helper()
	u.Program = program
	if err := u.Launch(i); err != nil {
		t.Fatal(err)
	}
	if err := u.AwaitReady(ctx, i); err != nil {
		t.Fatal(err)
	}
}

// lead makes node i the leader.  A transfer is refused while the node is behind, so it asks again.
func (u *upgrade) lead(ctx context.Context, t *testing.T, i int) {
	t.Helper()
	eventually(t, fmt.Sprintf("node%d to lead", i+1), func() bool {
		nodes, err := u.ns.Nodes(ctx)
		at := slices.IndexFunc(nodes, func(n naming.NodeInfo) bool { return u.Index(n.PyroAddress) == i })
		if err != nil || at < 0 {
			return false
		}
		if nodes[at].Role == "leader" {
			return true
		}
		if err := u.ns.TransferLeadership(ctx, nodes[at].ID); err != nil {
			t.Logf("transfer to node%d: %v", i+1, err)
		}
		return false
	})
}

// mustWork checks that each node takes a write, that the client in the background gets on, and that
// each node has all that this client was acknowledged.
func (u *upgrade) mustWork(ctx context.Context, t *testing.T) {
	t.Helper()
	for _, address := range u.Addresses() {
		u.names++
		node := connect(t, []string{address})
		defer node.Close()
		if err := node.Register(ctx, fmt.Sprint("direct.", u.names), workload.URIOf(u.names), naming.RegisterOptions{Safe: true}); err != nil {
			t.Fatalf("register at %s: %v", address, err)
		}
	}
	if !u.ledger.AwaitUntil(ctx, 100) {
		t.Fatalf("wait for registrations: %v", ctx.Err())
	}
	u.ledger.Check(t, at(u.Addresses()...))
}
