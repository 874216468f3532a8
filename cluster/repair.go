package cluster

import (
	"context"
	"encoding/binary"
	"fmt"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/segments"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
)

// newRepairer makes the part that gets events from other nodes which this one lacks.  It has
// connections of its own, so that large answers do not delay what the cluster itself sends.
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
	// A connection that is made now would say for as long as it lasts that this node is in no
	// cluster.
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

// handleWanted says how many segments this node still has to get.
func (n *Node) handleWanted(context.Context, *transport.Hello, []byte) ([]byte, error) {
	wanted, _ := n.repairer.Missing()
	return binary.AppendUvarint(nil, uint64(wanted)), nil
}
