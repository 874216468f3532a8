package server

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
)

// drainMessage is followed by the argument of [Node.setDrained].  The reply is empty, or says why the
// node refuses.
const drainMessage = "node drain "

// drainMethods returns the administration methods that drain and undrain a node, by default this one.
// A drained node reports that it is not ready and gives up leadership, but still votes and serves the
// clients that stay connected.
func (n *Node) drainMethods() []expose.Method {
	method := func(name string, drain bool) expose.Method {
		run := func(ctx context.Context, args []any) (any, error) {
			if err := n.guard.Check(ctx, acl.Admin, ""); err != nil {
				return nil, err
			}
			id, ok := args[0].(string)
			if !ok && args[0] != nil {
				return nil, python.TypeError.New("node is %s, want an id", python.TypeName(args[0]))
			}
			var reason string
			if drain {
				caller, _ := acl.CallerFrom(ctx)
				reason = diagnosis.Drained + caller.String() + " at " + time.Now().Format(time.DateTime)
			}
			if err := n.setDrainedAt(ctx, id, reason); err != nil {
				return nil, python.ValueError.New("%v", err)
			}
			return nil, nil
		}
		return expose.Method{Name: name, Params: []expose.Param{{Name: "node", Optional: true}}, Contract: expose.Idempotent, Func: run}
	}
	return []expose.Method{method("drain", true), method("undrain", false)}
}

// setDrainedAt is [Node.setDrained] at the node with that id, or at this one if id is empty.
func (n *Node) setDrainedAt(ctx context.Context, id, reason string) error {
	if id == "" || id == n.ID() {
		return n.setDrained(reason)
	}
	refusal, err := n.raft.Load().Send(ctx, id, []byte(drainMessage+reason))
	if err == nil && len(refusal) > 0 {
		return errors.New(string(refusal))
	}
	return err
}

func (n *Node) handleDrain(_ context.Context, _ string, body []byte) ([]byte, error) {
	if err := n.setDrained(string(body[len(drainMessage):])); err != nil {
		return []byte(err.Error()), nil
	}
	return nil, nil
}

// setDrained drains this node, or undrains it if reason is empty.
func (n *Node) setDrained(reason string) error {
	load := n.ui.Load()
	if reason == "" {
		load.Resume()
	} else if err := load.Drain(reason); err != nil && load.Out() == "" {
		return err
	}
	return nil
}

// checkDrain refuses to drain the last ready node.
func (n *Node) checkDrain() error {
	raft := n.raft.Load()
	if !slices.ContainsFunc(raft.Health(n.aborted), func(h cluster.Health) bool { return h.Ready && h.ID != raft.ID() }) {
		return errors.New("no other node is ready")
	}
	return nil
}
