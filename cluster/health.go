package cluster

import (
	"context"
	"encoding/binary"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
)

const (
	healthTimeout = 2 * time.Second // how long to wait for another node's answer
	// readyTimeout bounds a node's own readiness check.  It is shorter than healthTimeout, so that a
	// node without a quorum answers in time.
	readyTimeout = time.Second
)

// Health is the result of a health check of one member.
type Health struct {
	Member         // Leader means that this node takes the member for the leader
	Alive   bool   // the member answered
	Ready   bool   // the member's [Options].Ready or [Node.Ready] says that it is ready
	Reason  string // why the member is not alive, or not ready
	Follows string // id of the node that the member takes for the leader; empty if it knows none
	Applied uint64 // index of the last log entry in the member's state
	// LogStore is the member's log store.  It is empty if the member does not answer, or runs a
	// version that does not report it.
	LogStore LogStore
	// MovedAt is when this node found that the member had restarted under its host name at another IP
	// address.  It is zero if this node has not seen that happen.
	MovedAt time.Time
}

// healthChecker runs health checks, and answers those of other nodes.
type healthChecker struct {
	id      string // this node's id
	store   LogStore
	ready   func(ctx context.Context) error
	watch   *leaderWatch
	machine *machine
	members *members
}

// check fills in h with the member's reply.
func (c *healthChecker) check(ctx context.Context, h *Health) {
	body := []byte(nil)
	if h.ID == c.id {
		body = c.handleHealth(ctx)
	} else {
		var err error
		body, err = c.members.call(ctx, peer{h.ID, h.RaftAddress}, requestHealth, withLogStore, nil)
		if err != nil {
			h.Reason = explain(err)
			return
		}
		h.MovedAt = c.members.port.MovedAt(h.RaftAddress)
	}
	f := transport.NewReader(body)
	h.Ready, h.Reason, h.Follows, h.Applied = f.Bool(), f.Text(transport.MaxString), f.Text(transport.MaxString), f.Uint()
	h.LogStore = LogStore(f.Text(transport.MaxString))
	h.Alive = f.End() == nil
}

// withLogStore is the body of a health request.  Without it, a node of release 0.10 leaves the log
// store out of its reply.
var withLogStore = []byte{1}

// handleHealth reports this node's health.
func (c *healthChecker) handleHealth(ctx context.Context) []byte {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	err := c.ready(ctx)
	reason := ""
	if err != nil {
		reason = err.Error()
	}
	b := transport.AppendString(transport.AppendString(varint.AppendBool(nil, err == nil), reason), c.watch.current().ID)
	b = binary.AppendUvarint(b, c.machine.index())
	return transport.AppendString(b, string(c.store))
}
