package cluster

import (
	"context"
	"fmt"
	"net"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// requestHandler answers requests of one kind.  From is the hello of the node that asks.
type requestHandler func(ctx context.Context, from *transport.Hello, body []byte) ([]byte, error)

// responder answers the requests of other nodes.
type responder struct {
	opts     *Options
	view     func() *fsm.View
	members  *members
	handlers map[transport.RequestKind]requestHandler // set before raft runs
}

// serve handles a connection for requests until it ends.
func (r *responder) serve(ctx context.Context, conn net.Conn, p *transport.Hello) {
	if !r.members.awaitRaft(ctx) {
		return
	}
	handle := func(ctx context.Context, kind transport.RequestKind, body []byte) ([]byte, error) {
		return r.handle(ctx, p, kind, body)
	}
	requestServer(r.opts.timing.request, handle).Serve(ctx, conn)
}

// handle answers one request.
func (r *responder) handle(ctx context.Context, from *transport.Hello, kind transport.RequestKind,
	body []byte) ([]byte, error) {
	// The node may have been removed after it connected.
	if v, ok := r.view().Node(from.ID); ok && v.Removed && kind != requestTerm {
		return nil, fmt.Errorf("%w: %s", ErrRemoved, from.ID)
	}
	if h := r.handlers[kind]; h != nil {
		return h(ctx, from, body)
	}
	return nil, fmt.Errorf("cluster: request of unknown kind %d", kind)
}
