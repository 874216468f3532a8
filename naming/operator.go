package naming

import (
	"context"
	"errors"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
)

// Operator is the part of a [Client] that administers the cluster.
type Operator struct{ client *Client }

// Nodes returns the nodes of the cluster.
func (o *Operator) Nodes(ctx context.Context) ([]NodeInfo, error) {
	var nodes []NodeInfo
	err := o.client.call(ctx, o.client.admin, "nodes", &nodes)
	return nodes, err
}

// Clients returns the clients of the node at an address (host:port), in no particular order.
func (o *Operator) Clients(ctx context.Context, address string) ([]ClientInfo, error) {
	uri, err := nodeURI(address)
	if err != nil {
		return nil, err
	}
	uri.Object = AdminID
	p := core.NewProxy(uri, o.client.opts.Proxy)
	defer func() { _ = p.Close() }() // the call's result is all that matters
	var clients []ClientInfo
	err = withSentinel(p.Call(ctx, "clients", &clients))
	return clients, err
}

// TransferLeadership makes the node with that id or name the leader.  The error is [ErrUnknownNode]
// if there is none.  If to is empty, the most up-to-date node is chosen, and the call is not
// retried when its outcome is unknown.
func (o *Operator) TransferLeadership(ctx context.Context, to string) error {
	if to == "" {
		return o.client.call(ctx, o.client.admin, "transfer", nil, to)
	}
	return o.change(ctx, o.client.retriedAdmin, "transfer", o.nodeID(ctx, to))
}

// RemoveNode permanently removes the node with that id or name from the cluster.  The error is
// [ErrUnknownNode] if there is none.
func (o *Operator) RemoveNode(ctx context.Context, node string) error {
	return o.change(ctx, o.client.admin, "remove", o.nodeID(ctx, node))
}

// change calls an idempotent method that changes the role of a node.
//
// A slow call moves on to another node, since the first may be cut off from the quorum.  But without
// an ACL only the caller's local node permits the change.  So a denial that comes that late is not
// final: the call goes back to the configured nodes, and waits for as long as its node answers pings.
func (o *Operator) change(ctx context.Context, p *failover.Proxy, method, id string) error {
	ctx, cancel := o.client.opts.bounded(ctx)
	defer cancel()
	began := time.Now()
	err := o.client.call(ctx, p, method, nil, id)
	hasMovedOn := time.Since(began) >= attemptTimeout
	if hasMovedOn && errors.Is(err, python.PermissionError) {
		return o.client.call(ctx, o.client.patientAdmin, method, nil, id)
	}
	return err
}

// SignIn returns a single-use link to the web UI of the node that answers.  A browser that opens it
// within two minutes gets this client's permissions.
func (o *Operator) SignIn(ctx context.Context) (url string, err error) {
	err = o.client.call(ctx, o.client.admin, "sign_in", &url)
	return url, err
}

// nodeID resolves the name of a node to its id, so that a retry cannot affect another node that has
// taken the name.  If the nodes cannot be listed it returns its argument, and the call that follows
// reports the cause.
func (o *Operator) nodeID(ctx context.Context, node string) string {
	nodes, _ := o.Nodes(ctx)
	for _, n := range nodes {
		if n.Name == node && node != "" {
			return n.ID
		}
	}
	return node
}

// Identify asks the nodes to authenticate a client of another server, which does not have the
// cluster's secrets.  secret is the client's secret, or a token that it signed for audience.  The
// name is empty if the secret has none, or if the nodes require no secret.
//
// The error is a python.SecurityError if the nodes refuse the secret, and [ErrOldNodes] if the node
// that answers lacks the method.
func (o *Operator) Identify(ctx context.Context, secret, audience string) (name string, err error) {
	err = o.client.call(ctx, o.client.admin, "identify", &name, secret, audience)
	return name, oldNodesIfNoMethod(err)
}
