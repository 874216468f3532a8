package server

import (
	"context"
	"encoding/json"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
)

// listGoObjects describes one replicated Go object, or with an empty name all that the caller may look
// up.  The result is the JSON of a list of [diagnosis.GoObject].
func (n *Node) listGoObjects(ctx context.Context, args []any) (any, error) {
	only, ok := args[0].(string)
	if !ok {
		return nil, python.TypeError.New("object must be str, not %s", python.ClassName(args[0]))
	}
	visible, err := n.guard.Allowed(ctx, acl.Lookup)
	if err != nil {
		return nil, err
	}
	view := n.raft.Load().LocalView()
	objects := []diagnosis.GoObject{}
	for name := range diagnosis.ReplicatedGoObjects(view) {
		if (only == "" || name == only) && visible(name) {
			objects = append(objects, diagnosis.DescribeGoObject(view, name, n.statsOf(name)))
		}
	}
	text, err := json.Marshal(objects)
	return string(text), err
}
