package cluster

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// This file lets a quorum go on while the disks of other nodes are full.  DESIGN.md has the argument,
// under "Full disks".

// sparesDisk reports whether a node is in disk-full mode in v, and so keeps new events off its disk.
//
// Stored data: below [fsm.QuorumRoomFormat] a full node stores all events, as it did when the log was written.
func sparesDisk(v *fsm.View, node string) bool {
	return v.IsFull(node) && v.Format() >= fsm.QuorumRoomFormat
}

// storedTimeout is how long a node may take to apply what is committed, and still count for a quorum
// that stores the events.
func (t *timing) storedTimeout() time.Duration { return t.request / 2 }

var errLacksEvents = errors.New("cluster: this node does not store all events")

// confirming returns a handler that waits until this node has applied the requested index, and then
// succeeds if hasEvents returns true.
func (n *Node) confirming(hasEvents func() bool) func(context.Context, *transport.Hello, []byte) ([]byte, error) {
	return func(ctx context.Context, _ *transport.Hello, body []byte) ([]byte, error) {
		index, err := parseUint(body)
		if err != nil {
			return nil, err
		}
		if err := n.machine.wait(ctx, index); err != nil {
			return nil, err
		}
		if !hasEvents() {
			return nil, errLacksEvents
		}
		return nil, nil
	}
}

// storesEvents reports whether this node has all events of its state, and will store the next ones.
func (n *Node) storesEvents() bool {
	// The order matters: a node lists its skipped events as missing before it leaves disk-full mode.
	// Checked the other way round, both checks could pass while events are missing.
	if n.disk.Events.InDiskFullMode() {
		return false
	}
	wanted, _ := n.repairer.Missing()
	return wanted == 0
}

// lacksNoEvents reports whether this node has all events of its state, even if its disk is full.
func (n *Node) lacksNoEvents() bool {
	if n.disk.Events.Settle() != nil { // Settle lists the skipped events as missing
		return false
	}
	wanted, _ := n.repairer.Missing()
	return wanted == 0
}

// storedElsewhere reports whether a quorum, not counting this node, stores all events committed so
// far.
func (n *Node) storedElsewhere() bool {
	if !n.members.runs() {
		return false
	}
	voters := n.members.voters()
	others := slices.DeleteFunc(slices.Clone(voters), func(p peer) bool { return p.ID == n.self.ID })
	ctx, cancel := context.WithTimeout(n.ctx, n.opts.timing.storedTimeout())
	defer cancel()
	isStored := n.members.confirm(ctx, requestStored, others, len(voters)/2+1)
	if !isStored && n.warned.Due("reserve") {
		n.opts.Logger.Warn("cluster: this node writes events into the reserve of its full disk, since no quorum of the other nodes confirms that it stores them")
	}
	return isStored
}

func (m *members) voters() (voters []peer) {
	for _, s := range m.servers() {
		if s.Suffrage == raft.Voter {
			voters = append(voters, peer{string(s.ID), string(s.Address)})
		}
	}
	return voters
}

// confirm reports whether the needed number of nodes confirms a requestStored or a requestComplete,
// for all events that this node knows to be committed.
func (m *members) confirm(ctx context.Context, kind transport.RequestKind, nodes []peer, needed int) bool {
	if needed <= 0 || len(nodes) < needed {
		return needed <= 0
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	index, _ := m.commit()
	question := binary.AppendUvarint(nil, index)
	var confirmed atomic.Int64
	gather(nodes, func(p peer) (struct{}, error) {
		_, err := m.call(ctx, p, kind, question, nil)
		if err == nil && confirmed.Add(1) == int64(needed) {
			cancel() // a node that hangs must not delay the answer
		}
		return struct{}{}, err
	})
	return confirmed.Load() >= int64(needed)
}

// watchRoom makes topics refuse events while a disk is full and no quorum stores them, until the term
// ends.  Otherwise the full node would have to store them in its reserve.
func (t *term) watchRoom() {
	for deadline.WaitTick(t.ctx, t.opts.timing.election/2) {
		v := t.view()
		_, refuses := v.Document(fsm.NoRoomDocument)
		lacksRoom := t.lacksRoom(v)
		if lacksRoom == refuses || t.ctx.Err() != nil {
			continue
		}
		c := fsm.Command{Kind: fsm.KindPutDocument, Name: fsm.NoRoomDocument, Actor: t.id}
		if lacksRoom {
			c.Settings = "no quorum stores the events"
		}
		if _, err := t.apply(t.ctx, c); err != nil {
			continue // the next tick tries again
		}
		if lacksRoom {
			t.opts.Logger.Warn("cluster: topics refuse events, since a disk is full and the nodes that store events are no quorum")
		} else {
			t.opts.Logger.Info("cluster: a quorum stores events again")
		}
	}
}

// lacksRoom reports whether a voter is full, and the others that store all events are no quorum.
func (t *term) lacksRoom(v *fsm.View) bool {
	voters := t.members.voters()
	if !slices.ContainsFunc(voters, func(p peer) bool { return sparesDisk(v, p.ID) }) {
		return false
	}
	needed := len(voters)/2 + 1
	if t.storesEvents() {
		needed--
	}
	ctx, cancel := context.WithTimeout(t.ctx, t.opts.timing.storedTimeout())
	defer cancel()
	return !t.members.confirm(ctx, requestStored, t.otherVotersWithRoom(v), needed)
}

func (t *term) otherVotersWithRoom(v *fsm.View) []peer {
	return slices.DeleteFunc(t.otherVoters(""), func(p peer) bool { return sparesDisk(v, p.ID) })
}

// unfit returns why this node should leave leadership to another one, or nil.
func (c *termConfig) unfit() error {
	v := c.view()
	if othersHaveRoom := v.FullNode() == ""; othersHaveRoom && sparesDisk(v, c.id) {
		return errLacksEvents
	}
	return c.stall()
}

// checkEventsStayWithout refuses to remove the last voter that has all events, as when the others have
// kept some off their full disks.
func (t *term) checkEventsStayWithout(ctx context.Context, s raft.Server) error {
	if !t.view().HasTopics() {
		return nil
	}
	// A full node first asks the others, for up to storedTimeout.  The rest of the time is for the removal.
	ctx, cancel := context.WithTimeout(ctx, t.opts.timing.storedTimeout()*3/2)
	var asking sync.WaitGroup
	defer asking.Wait()
	defer cancel()
	anyHasAll := func(nodes []peer) bool {
		others := slices.DeleteFunc(slices.Clone(nodes), func(p peer) bool { return p.ID == t.id })
		if includesSelf := len(others) < len(nodes); includesSelf && t.lacksNoEvents() {
			return true
		}
		return t.members.confirm(ctx, requestComplete, others, 1)
	}
	leaving := peer{string(s.ID), string(s.Address)}
	staying := slices.DeleteFunc(t.members.voters(), func(p peer) bool { return p.ID == leaving.ID })
	// Ask the leaving and the staying nodes concurrently.  Otherwise a staying node that hangs would
	// use up the timeout.
	leavingHasAll := make(chan bool, 1)
	asking.Go(func() { leavingHasAll <- anyHasAll([]peer{leaving}) })
	if anyHasAll(staying) || !<-leavingHasAll {
		return nil
	}
	return fmt.Errorf("cluster: only node %s has all events: free disk space on the other nodes, and wait until they have fetched them", s.ID)
}
