package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/raftext"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
)

// successor is the target's side of a leadership transfer.
type successor struct {
	self      string // id of this node
	raft      *raft.Raft
	transport *raftext.Transport
	members   *members
	opened    time.Time // when the node was opened
}

// progress returns this node's last log index, and the time on its clock.
func (s *successor) progress() *progress {
	return &progress{lastIndex: s.raft.LastIndex(), clock: uint64(time.Since(s.opened).Milliseconds())}
}

// handleLead makes this node stand for election at once, at its leader's request.
//
// The request has a deadline on this node's own clock.  A node that was paused finds the request in
// its socket much later, and an election would then only depose a working leader.
func (s *successor) handleLead(ctx context.Context, from *transport.Hello, body []byte) error {
	f := transport.NewReader(body)
	term, until := f.Uint(), f.Uint()
	if err := f.End(); err != nil {
		return err
	}
	_, leader := s.raft.LeaderWithID()
	switch {
	case string(leader) != from.ID || s.raft.CurrentTerm() != term:
		return fmt.Errorf("cluster: node %s does not lead this node in term %d", from.ID, term)
	case s.progress().clock > until:
		return errors.New("cluster: the leadership transfer arrived too late")
	}
	return s.transport.StandForElection(ctx, leader)
}
