package pyrocluster_test

import (
	"context"
	"strings"
	"testing"
	"time"

	pc "github.com/pyro-cluster/pyro-cluster"
	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testlog"
	"github.com/pyro-cluster/pyro-cluster/replica"
)

// Forgetful is a later build of Bank, which lacks the accounts.
type Forgetful struct{ Calls int }

func (f *Forgetful) Deposit(string, int) { f.Calls++ }

func TestBlockedReplicaSaysSo(t *testing.T) {
	startNode(t)
	_, stop := serve(t, "bank", newBank(), pc.Options{Replicated: true})
	cluster := connect(t)
	if err := cluster.Proxy("bank").Call(t.Context(), "deposit", nil, "ann", 10); err != nil {
		t.Fatal(err)
	}
	stop()

	var logged testlog.Log
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	ended := make(chan error, 1)
	go func() {
		ended <- pc.Serve(ctx, "bank", &Forgetful{}, pc.Options{Replicated: true, Adjust: func(o *replica.Options) { o.Logger = logged.Logger() }})
	}()
	defer func() { cancel(); <-ended }()
	for len(logged.Lines("uri=")) == 0 && ctx.Err() == nil {
		time.Sleep(10 * time.Millisecond)
	}
	if lines := logged.Lines("uri="); len(lines) != 1 || !strings.Contains(lines[0], "blocked") {
		t.Errorf("got the log %q, want a line that says blocked", lines)
	}
	members, err := cluster.Names.Members(ctx, "bank")
	if err != nil || len(members) != 1 {
		t.Fatalf("got %v, %v, want one member", members, err)
	}
	uri, _ := python.ParseURI(members[0].URI)
	if err := callOnce(ctx, uri, core.ProxyOptions{}); err == nil || !strings.Contains(err.Error(), "rejected: this replica is blocked") {
		t.Errorf("got %v, want the cause first", err)
	}
}
