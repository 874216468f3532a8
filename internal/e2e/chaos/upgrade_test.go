//go:build upgrade

package chaos

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e/releases"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e/workload"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// previousCommit is the last commit whose fsm.Format is 2.
const previousCommit = "fedabd459bdc5872ca4fea11df367a58cf9ce62e"

// newRules are a document, which needs format 3.
const newRules = "rules: [{who: anyone, may: all}]"

// TestUpgrade updates three nodes of the previous format one after the other, as
// docs/operating.md says, while a client registers.  Old and new nodes work together whichever of
// them leads, and refuse what needs the new format until the last one is updated.
func TestUpgrade(t *testing.T) {
	previous, present := releases.Program(t, previousCommit), e2e.Program(t)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	u := startUpgrade(t, previous, present)
	var client sync.WaitGroup
	client.Go(func() { u.ledger.Run(ctx, t, 1, u.Addresses()) })
	stopClient := func() { cancel(); client.Wait() }
	defer stopClient()
	u.mustWork(ctx, t)

	const last = 2
	for i := range last {
		u.stop(t, i)
		u.launch(ctx, t, i, present)
		for _, leader := range []int{last, i} {
			t.Logf("%d of 3 nodes are new, node%d leads", i+1, leader+1)
			u.lead(ctx, t, leader)
			u.mustRefuse(ctx, t, u.Addresses())
			u.mustWork(ctx, t)
		}
	}

	// A leader looks at the formats when its term begins.  All that answer are new, but the node
	// that is down may come back as it was.
	t.Log("the last old node is down")
	u.stop(t, last)
	u.lead(ctx, t, 0)
	u.mustRefuse(ctx, t, u.Addresses()[:last])
	u.launch(ctx, t, last, previous)
	u.mustWork(ctx, t)

	t.Log("all nodes are new")
	u.stop(t, last)
	u.launch(ctx, t, last, present)
	var err error
	eventually(t, "the new format", func() bool {
		err = u.ns.SetRules(ctx, newRules, 0)
		return !errors.Is(err, naming.ErrOldNodes)
	})
	if err != nil {
		t.Fatalf("set the rules: %v", err)
	}
	if got, err := u.ns.Rules(ctx); err != nil || got.Text != newRules {
		t.Errorf("rules: got %q, %v, want %q", got.Text, err, newRules)
	}
	u.mustWork(ctx, t)
	stopClient()
	u.ledger.Check(t, at(u.Addresses()...))
	workload.CheckStates(t, at(u.Addresses()...))
}

// upgrade is a cluster whose nodes run two programs.
type upgrade struct {
	*spawn.Cluster
	present string // the program of this commit
	ns      *naming.Client
	ledger  *workload.Ledger
	names   int // how many mustWork has registered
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

// mustRefuse checks that the nodes at these addresses refuse new rules, and that a Go program and a
// person are told why.
func (u *upgrade) mustRefuse(ctx context.Context, t *testing.T, addresses []string) {
	t.Helper()
	for _, address := range addresses {
		node := connect(t, []string{address})
		defer node.Close()
		if err := node.SetRules(ctx, newRules, 0); !errors.Is(err, naming.ErrOldNodes) {
			t.Errorf("set the rules at %s: got %v, want %v", address, err, naming.ErrOldNodes)
		}
		const advice = "update all nodes"
		out, err := exec.CommandContext(ctx, u.present, "acl", "set", "--default", "--ns", address).CombinedOutput()
		if err == nil || !strings.Contains(string(out), advice) {
			t.Errorf("acl set at %s: got %v, %q, want a failure that says %q", address, err, out, advice)
		}
	}
}
