package naming

import (
	"cmp"
	"context"
	"errors"
	"io"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// NodeInfo is what Admin tells of a node.
type NodeInfo struct {
	ID          string `json:"id" pyro:"id"`
	Name        string `json:"name" pyro:"name"` // that people gave it; may be empty
	PyroAddress string `json:"pyro" pyro:"pyro"`
	RaftAddress string `json:"raft" pyro:"raft"`
	HTTPAddress string `json:"http" pyro:"http"`
	Role        string `json:"role" pyro:"role"` // "leader", "voter", "nonvoter"
	Version     string `json:"version" pyro:"version"`
}

// RoleLeader is the [NodeInfo].Role of the node that leads.
const RoleLeader = "leader"

// ClientInfo is a client that a node has.
type ClientInfo struct {
	Name        string `json:"name" pyro:"name"` // that its handshake or certificate told; empty if none did
	Host        string `json:"host" pyro:"host"` // of a client without a name; empty for programs that come by a Unix socket
	Connections int    `json:"connections" pyro:"connections"`
	Calls       uint64 `json:"calls" pyro:"calls"` // while it had connections without a pause
}

// String returns what the client is called.
func (c ClientInfo) String() string { return cmp.Or(c.Name, c.Host, "this machine") }

// Admin is what the node's cluster can do for an operator.
type Admin interface {
	Nodes(ctx context.Context) ([]NodeInfo, error)
	// Health tells what the node self sees of the others and of itself; it needs no majority.
	Health(ctx context.Context) (self string, nodes []NodeHealth, err error)
	TransferLeadership(ctx context.Context, to string) error // to: a node's id or name, or empty for the best choice
	RemoveNode(ctx context.Context, id string) error         // or name; of a node that was removed before: nil
	// Clients returns the clients of this node, in no order.
	Clients(ctx context.Context) ([]ClientInfo, error)
	// Backup returns the state with every change acknowledged before the call, which then writes
	// itself, with the events of durable topics or without.
	Backup(ctx context.Context, events bool) (io.WriterTo, error)
	// SignIn returns a link to the node's web page, which signs in a browser as the caller, once.
	SignIn(ctx context.Context) (url string, err error)
}

// AdminServant returns the object to register under [AdminID]: nodes() is a list of dicts, leader()
// one of them or None; health() is what this node alone sees, a dict of its id and such a list;
// clients() is a list of dicts of the node's clients; backup(events=False) is a generator of the
// bytes of a backup; sign_in() is a link; transfer(to=None) and remove(id) return None.  An unknown
// node is a NamingError.
func AdminServant(a Admin) *expose.Servant {
	s := adminServant{a}
	return &expose.Servant{Class: "Cluster", Methods: []expose.Method{
		{Name: "nodes", Contract: expose.ReadOnly, Func: s.nodes},
		{Name: "health", Contract: expose.ReadOnly, Func: s.health},
		{Name: "leader", Contract: expose.ReadOnly, Func: s.leader},
		{Name: "clients", Contract: expose.ReadOnly, Func: s.clients},
		{Name: "backup", Params: []expose.Param{{Name: "events", Optional: true}}, Contract: expose.ReadOnly, Func: s.backup, Streams: true},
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
		list[i] = n.dict()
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
		if n.Role == RoleLeader {
			return n.dict(), nil
		}
	}
	return nil, nil
}

func (n NodeInfo) dict() map[string]any {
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

// adminError is an error of an operation that may have begun, so the caller is not sent to another
// node.
func adminError(err error, node string) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, ErrUnknownNode):
		return python.NamingError.New("%s%s", textUnknownNode, node)
	case isRemote(err):
		return err
	}
	return python.PyroError.New("%v", err)
}

// Operator is the part of a [Client] for those who run the cluster.
type Operator struct{ client *Client }

// Nodes returns the nodes of the cluster.
func (o *Operator) Nodes(ctx context.Context) ([]NodeInfo, error) {
	var nodes []NodeInfo
	err := o.client.ask(ctx, o.client.admin, "nodes", &nodes)
	return nodes, err
}

// Clients returns the clients of the node at an address, host:port, in no order.
func (o *Operator) Clients(ctx context.Context, address string) ([]ClientInfo, error) {
	uri, err := nodeURI(address)
	if err != nil {
		return nil, err
	}
	uri.Object = AdminID
	p := core.NewProxy(uri, o.client.opts.Proxy)
	defer func() { _ = p.Close() }() // it was for one question
	var clients []ClientInfo
	err = withMeaning(p.Call(ctx, "clients", &clients))
	return clients, err
}

// TransferLeadership makes the node of that id or name the leader, or the one that is most up to
// date if to is empty.  The error is [ErrUnknownNode] if there is none.  Without an id the call is
// not repeated when its outcome is unknown.
func (o *Operator) TransferLeadership(ctx context.Context, to string) error {
	if to == "" {
		return o.client.ask(ctx, o.client.admin, "transfer", nil, to)
	}
	return o.client.ask(ctx, o.client.repeated, "transfer", nil, o.nodeID(ctx, to))
}

// RemoveNode takes a node, called by its id or name, out of the cluster for good.  The error is
// [ErrUnknownNode] if there is none.
func (o *Operator) RemoveNode(ctx context.Context, node string) error {
	return o.client.ask(ctx, o.client.admin, "remove", nil, o.nodeID(ctx, node))
}

// SignIn returns a link to the web page of the node that answers.  A browser that opens it within
// two minutes may do there what this program may do.
func (o *Operator) SignIn(ctx context.Context) (url string, err error) {
	err = o.client.ask(ctx, o.client.admin, "sign_in", &url)
	return url, err
}

// nodeID returns the id of a node that may be called by its name: a name could mean no node any
// more, or another one, when the call that it is for is repeated.  If the nodes cannot be had, the
// call will find out why.
func (o *Operator) nodeID(ctx context.Context, node string) string {
	nodes, _ := o.Nodes(ctx)
	for _, n := range nodes {
		if n.Name == node && node != "" {
			return n.ID
		}
	}
	return node
}
