package cluster

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/storage"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// MaxMessage bounds the bytes of a message of [Node.Send] and of its answer.
const MaxMessage = maxCommandBytes

// messenger carries messages of the program between nodes.
type messenger struct {
	dir     *storage.Dir
	view    func() *fsm.View
	members *members
	links   *transport.Pool // a separate pool, so that messages do not delay the cluster's own traffic
	// receive is [Options].Message; nil refuses messages.
	receive func(ctx context.Context, from string, body []byte) ([]byte, error)
}

func (m *messenger) send(ctx context.Context, node string, body []byte) ([]byte, error) {
	if len(body) > MaxMessage {
		return nil, fmt.Errorf("cluster: message of %d bytes to node %s: want at most %d",
			len(body), node, MaxMessage)
	}
	// The cluster id is sent only in the handshake, so a connection made now would never have it.
	if m.dir.Identity().Cluster == "" {
		return nil, errors.New("cluster: this node is not part of a cluster yet: it sends no messages")
	}
	to, _ := m.view().Node(node)
	address := m.members.currentAddress(raft.ServerID(node), raft.ServerAddress(to.RaftAddress))
	if address == "" || to.Removed {
		return nil, fmt.Errorf("%w: %s", ErrUnknownNode, node)
	}
	answer, err := m.links.Call(ctx, string(address), node, requestMessage, body, nil)
	if errors.Is(err, errLost) {
		return nil, fmt.Errorf("%w: message to node %s: %w", ErrUnknownOutcome, node, err)
	}
	return answer, err
}

// handle passes a message of another node of this cluster to the program.
func (m *messenger) handle(ctx context.Context, from *transport.Hello, body []byte) ([]byte, error) {
	own := m.dir.Identity().Cluster
	if own == "" || from.Cluster != own {
		return nil, fmt.Errorf("cluster: message of node %s, which is not of this node's cluster, "+
			"or this node is not part of one yet", from.ID)
	}
	if m.receive == nil {
		return nil, errors.New("cluster: this node takes no messages")
	}
	answer, err := m.receive(ctx, from.ID, body)
	if err == nil && len(answer) > MaxMessage {
		err = fmt.Errorf("cluster: answer of %d bytes: want at most %d", len(answer), MaxMessage)
	}
	return answer, err
}
