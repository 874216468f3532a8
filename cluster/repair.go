package cluster

import (
	"context"
	"encoding/binary"
	"fmt"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/segments"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
)

// newRepairer creates the component that fetches missing events from other nodes.  It has its own
// connections, so that large replies do not delay the cluster's own traffic.
func newRepairer(n *Node) *segments.Repairer {
	return &segments.Repairer{
		Files: n.disk.Events, View: n.LocalView, Log: n.opts.Logger,
		CatchUp: func(ctx context.Context) error { _, err := n.View(ctx); return err },
		Others: func() (ids []string) {
			for _, s := range n.members.servers() {
				if id := string(s.ID); id != n.self.ID {
					ids = append(ids, id)
				}
			}
			return ids
		},
		Ask: func(ctx context.Context, node string, request []byte) ([]byte, error) {
			return n.askForCopies(ctx, node, requestEvents, request)
		},
		Ping: func(ctx context.Context, node string) error {
			_, err := n.askForCopies(ctx, node, transport.Ping, nil)
			return err
		},
	}
}

// askForCopies sends a request on the connection for events that this node lacks.
func (n *Node) askForCopies(ctx context.Context, node string, kind transport.RequestKind, body []byte) ([]byte, error) {
	// The cluster id is sent only in the handshake, so a connection made now would never have it.
	if n.disk.Dir.Identity().Cluster == "" {
		return nil, errNotRun
	}
	ctx, cancel := context.WithTimeout(ctx, n.opts.timing.request)
	defer cancel()
	return n.copies.Call(ctx, n.members.whereIs(peer{ID: node}), node, kind, body, nil)
}

// checkGetsEvents refuses a node of another cluster.
func (n *Node) checkGetsEvents(from *transport.Hello) error {
	if own := n.disk.Dir.Identity().Cluster; own == "" || from.Cluster != own {
		return fmt.Errorf("cluster: node %s is not of this node's cluster, and gets no events", from.ID)
	}
	return nil
}

// handleEvents gives another node of this cluster events that it lacks.
func (n *Node) handleEvents(_ context.Context, from *transport.Hello, request []byte) ([]byte, error) {
	if err := n.checkGetsEvents(from); err != nil {
		return nil, err
	}
	return n.repairer.Answer(request)
}

// handleWanted reports how many segments this node still has to fetch.
func (n *Node) handleWanted(context.Context, *transport.Hello, []byte) ([]byte, error) {
	wanted, _ := n.repairer.Missing()
	return binary.AppendUvarint(nil, uint64(wanted)), nil
}
