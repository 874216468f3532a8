package nameserver

import (
	"context"
	"errors"
	"io"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

// Admin is what the admin object needs from the node's cluster.
type Admin interface {
	Nodes(ctx context.Context) ([]NodeInfo, error)
	// Health returns this node's id and its view of all nodes.  It needs no quorum.
	Health(ctx context.Context) (self string, nodes []NodeHealth, err error)
	TransferLeadership(ctx context.Context, to string) error // to is an id or name; empty picks the best node
	RemoveNode(ctx context.Context, id string) error         // id or name; removing a node twice is no error
	// Clients returns the clients of this node, in no particular order.
	Clients(ctx context.Context) ([]ClientInfo, error)
	// Backup returns a linearizable snapshot that can write itself, with or without the events of
	// durable topics.
	Backup(ctx context.Context, events bool) (io.WriterTo, error)
	// SignIn returns a single-use link that signs a browser in to the web UI as the caller.
	SignIn(ctx context.Context) (url string, err error)
}

// AdminServant returns the object to register under the id naming.AdminID.  Wrap a in
// [Server.Guarded] to enforce the ACL.
//
// Of its methods, nodes() and clients() return lists of dicts, and leader() one dict or None.
// health() returns this node's view, backup(events=False, states=False) a generator of bytes, and
// sign_in() a link.  transfer(to=None) and remove(id) return None, and raise a NamingError for an unknown node.
func AdminServant(a Admin) *expose.Servant {
	s := adminServant{a}
	return &expose.Servant{Class: "Cluster", Methods: []expose.Method{
		{Name: "nodes", Contract: expose.ReadOnly, Func: s.nodes},
		{Name: "health", Contract: expose.ReadOnly, Func: s.health},
		{Name: "leader", Contract: expose.ReadOnly, Func: s.leader},
		{Name: "clients", Contract: expose.ReadOnly, Func: s.clients},
		{Name: "backup", Params: []expose.Param{{Name: "events", Optional: true}, {Name: "states", Optional: true}}, Contract: expose.ReadOnly, Func: s.backup, Streams: true},
		{Name: "sign_in", Func: s.signIn},
		{Name: "transfer", Params: []expose.Param{{Name: "to", Optional: true}}, Func: s.transfer},
		{Name: "remove", Params: []expose.Param{{Name: "id"}}, Contract: expose.Idempotent, Func: s.remove},
	}}
}

type adminServant struct{ admin Admin }

func (s adminServant) nodes(ctx context.Context, _ []any) (any, error) {
	nodes, err := s.admin.Nodes(ctx)
	if err != nil {
		return nil, unavailable(err)
	}
	list := make([]any, len(nodes))
	for i, n := range nodes {
		list[i] = nodeDict(n)
	}
	return list, nil
}

func (s adminServant) clients(ctx context.Context, _ []any) (any, error) {
	clients, err := s.admin.Clients(ctx)
	if err != nil {
		return nil, err
	}
	list := make([]any, len(clients))
	for i, c := range clients {
		list[i] = map[string]any{"name": c.Name, "host": c.Host, "connections": c.Connections, "calls": c.Calls}
	}
	return list, nil
}

func (s adminServant) leader(ctx context.Context, _ []any) (any, error) {
	nodes, err := s.admin.Nodes(ctx)
	if err != nil {
		return nil, unavailable(err)
	}
	for _, n := range nodes {
		if n.Role == protocol.RoleLeader {
			return nodeDict(n), nil
		}
	}
	return nil, nil
}

func nodeDict(n NodeInfo) map[string]any {
	return map[string]any{
		"id": n.ID, "name": n.Name, "pyro": n.PyroAddress, "raft": n.RaftAddress, "http": n.HTTPAddress, "role": n.Role, "version": n.Version,
	}
}

func (s adminServant) transfer(ctx context.Context, args []any) (any, error) {
	to, err := optionalText("to", args[0])
	if err != nil {
		return nil, err
	}
	return nil, adminError(s.admin.TransferLeadership(ctx, to), to)
}

func (s adminServant) signIn(ctx context.Context, _ []any) (any, error) { return s.admin.SignIn(ctx) }

func (s adminServant) remove(ctx context.Context, args []any) (any, error) {
	id, err := nameArg("id", args[0])
	if err != nil {
		return nil, err
	}
	return nil, adminError(s.admin.RemoveNode(ctx, id), id)
}

// adminError converts the error of an operation that may have started.  So the result never makes the
// client retry at another node.
func adminError(err error, node string) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, protocol.ErrUnknownNode):
		return errcode.UnknownNode.New("%s", node)
	case isRemote(err):
		return err
	}
	return python.PyroError.New("%v", err)
}

// IdentifyMethod returns the method identify(secret, audience) for the admin object.  It answers
// naming.Operator.Identify by calling identify.
func IdentifyMethod(identify func(ctx context.Context, secret, audience string) (name string, err error)) expose.Method {
	return expose.Method{
		Name: "identify", Params: []expose.Param{{Name: "secret"}, {Name: "audience"}}, Contract: expose.Idempotent,
		Func: func(ctx context.Context, args []any) (any, error) {
			secret, err := optionalText("secret", args[0])
			if err != nil {
				return nil, err
			}
			audience, err := nameArg("audience", args[1])
			if err != nil {
				return nil, err
			}
			return identify(ctx, secret, audience)
		},
	}
}

func healthDict(h NodeHealth) map[string]any {
	d := nodeDict(h.NodeInfo)
	d["alive"], d["ready"], d["reason"], d["leader"], d["applied"] = h.Alive, h.Ready, h.Reason, h.Leader, h.Applied
	if h.LogStore != "" {
		d["log_store"] = h.LogStore
	}
	if h.ChecksSeconds > 0 {
		d["checks_seconds"] = h.ChecksSeconds
	}
	return d
}

// health returns this node's view, which may be stale.  It needs no quorum.
func (s adminServant) health(ctx context.Context, _ []any) (any, error) {
	var conditions []Condition
	var checked []string
	var asking sync.WaitGroup // run both concurrently, because each waits for nodes that are down
	asking.Go(func() { conditions, checked = conditionsOf(ctx, s.admin) })
	self, nodes, err := s.admin.Health(ctx)
	asking.Wait()
	if err != nil {
		return nil, unavailable(err)
	}
	list := make([]any, len(nodes))
	for i, n := range nodes {
		list[i] = healthDict(n)
	}
	view := map[string]any{"id": self, "nodes": list}
	if len(checked) > 0 {
		found, ids := make([]any, len(conditions)), make([]any, len(checked))
		for i, c := range conditions {
			found[i] = conditionDict(c)
		}
		for i, id := range checked {
			ids[i] = id
		}
		view["conditions"], view["checked"] = found, ids
	}
	return view, nil
}

// Diagnoser is implemented by an [Admin] that knows the conditions of the nodes.  The method
// health() of [AdminServant] then reports them, see naming.NodeView.
type Diagnoser interface {
	// Conditions returns the conditions of all nodes that answer, and the ids of these nodes.  It
	// needs no quorum.
	Conditions(ctx context.Context) (conditions []Condition, checked []string)
}

func conditionsOf(ctx context.Context, a Admin) (conditions []Condition, checked []string) {
	if d, ok := a.(Diagnoser); ok {
		return d.Conditions(ctx)
	}
	return nil, nil
}

func conditionDict(c Condition) map[string]any {
	return map[string]any{
		"kind": c.Kind, "node": c.Node, "object": c.Object, "topic": c.Topic, "subscription": c.Subscription,
		"warning": c.Warning, "outage": c.Outage, "cause": c.Cause, "more": c.More, "what": c.What, "do": c.Do,
	}
}
