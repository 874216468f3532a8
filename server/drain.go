package server

import (
	"context"
	"time"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/diagnosis"
)

// drainMethods returns the administration methods that drain and undrain this node, as its web UI does.
// A drained node reports that it is not ready and gives up leadership, but still votes and serves the
// clients that stay connected.
func (n *Node) drainMethods() []expose.Method {
	load := n.ui.Load()
	drain := func(ctx context.Context, _ []any) (any, error) {
		if err := n.guard.Check(ctx, acl.Admin, ""); err != nil {
			return nil, err
		}
		caller, _ := acl.CallerFrom(ctx)
		reason := diagnosis.Drained + caller.String() + " at " + time.Now().Format(time.DateTime)
		if err := load.Drain(reason); err != nil && load.Out() == "" {
			return nil, python.ValueError.New("%v", err)
		}
		return nil, nil
	}
	undrain := func(ctx context.Context, _ []any) (any, error) {
		if err := n.guard.Check(ctx, acl.Admin, ""); err != nil {
			return nil, err
		}
		load.Resume()
		return nil, nil
	}
	return []expose.Method{
		{Name: "drain", Contract: expose.Idempotent, Func: drain},
		{Name: "undrain", Contract: expose.Idempotent, Func: undrain},
	}
}
