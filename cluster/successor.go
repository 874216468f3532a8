package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/fields"
)

// successor is this node's side of a transfer of leadership, when its leader asks it to take over.
type successor struct {
	self      string // id of this node
	raft      *raft.Raft
	transport *namedTransport
	members   *members
	opened    time.Time       // when the node was opened
	dials     *sync.WaitGroup // the node waits for it when its connections are closed
	preparing sync.Mutex      // held by handlePrepare
}

// handlePrepare does those parts of the coming election that can be done while the leader still
// takes writes.  The body has the leader's term, and the id of the node that will stand.
func (s *successor) handlePrepare(ctx context.Context, body []byte) error {
	f := fields.NewReader(body)
	term, id := f.Uint(), f.Text()
	if err := f.End(); err != nil || term != s.raft.CurrentTerm() {
		return err // nil if the request comes after the election
	}
	if !s.preparing.TryLock() {
		return errNotRun // the disk may hang
	}
	defer s.preparing.Unlock()
	if err := s.transport.ballots.Reserve(term + 1); err != nil {
		return err
	}
	if id == s.self {
		s.connect(ctx)
	}
	return nil
}

// connect makes the connections that this node needs as a candidate and as a leader, and lacks as a
// follower.  It returns when that is done, or ctx ends.
func (s *successor) connect(ctx context.Context) {
	var dialing sync.WaitGroup
	for _, to := range s.members.servers() {
		if string(to.ID) == s.self {
			continue
		}
		for range 2 { // one for heartbeats, and one for entries
			dialing.Go(func() { s.transport.ping(to) })
		}
		dialing.Go(func() { s.members.link(ctx, peer{string(to.ID), string(to.Address)}) })
	}
	done := make(chan struct{})
	s.dials.Go(func() {
		dialing.Wait()
		close(done)
	})
	select {
	case <-done:
	case <-ctx.Done():
	}
}

// progress returns how far this node's log is, and the time on its clock.
func (s *successor) progress() *progress {
	return &progress{lastIndex: s.raft.LastIndex(), clock: uint64(time.Since(s.opened).Milliseconds())}
}

// handleLead makes this node stand for election at once, because its leader asks for it.
//
// The request names a time on this node's clock after which it is refused.  A node that was stopped
// finds the request in its socket later.  An election would then only cost the others the leader
// that they have.
func (s *successor) handleLead(ctx context.Context, from *preamble, body []byte) error {
	f := fields.NewReader(body)
	term, until := f.Uint(), f.Uint()
	if err := f.End(); err != nil {
		return err
	}
	_, leader := s.raft.LeaderWithID()
	switch {
	case string(leader) != from.id || s.raft.CurrentTerm() != term:
		return fmt.Errorf("cluster: node %s does not lead this node in term %d", from.id, term)
	case s.progress().clock > until:
		return errors.New("cluster: the request to lead came too late")
	}
	return s.transport.standForElection(ctx, leader)
}
