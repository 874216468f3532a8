package cluster

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/chanlock"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// readIndexer confirms that this node still leads, as a read index requires (Raft thesis, section
// 6.4).  It sends the voters a request of its own.
//
// Raft's VerifyLeader is not enough.  It counts any heartbeat reply that arrives after the call,
// even to a heartbeat sent before it.  A leader that was suspended (SIGSTOP, swapping) finds such
// old replies in its sockets and believes that it still leads.
//
// A voter replies with its term.  If a quorum had not gone beyond the leader's term at some time
// after the read began, nobody was elected in a higher term before the read: an election needs the
// votes of a quorum, and whoever votes is in the new term.
//
// For lease reads a round also asks the voters for a leader lease.  While the leases of a quorum
// last, no further round is needed.
type readIndexer struct {
	ctx     context.Context // ends with the term
	id      string          // this node's id
	number  uint64          // raft's term
	raft    *raft.Raft
	members *members
	timing  *timing
	leads   func() bool    // reports whether raft still leads in this term
	askers  sync.WaitGroup // the goroutines that run serveVoter

	quick  atomic.Bool   // the last round took less than hedgeAfter
	signal chan struct{} // capacity 1; signaled when a field below has changed

	mu      sync.Mutex // guards what follows
	asked   uint64     // rounds so far
	voters  map[raft.ServerID]*voter
	deposed bool // some voter has a higher term

	leasing      uint64    // the last round that asks for leases
	leaseEnd     time.Time // zero without a lease
	grantedUntil time.Time // until when voters may refuse to elect another leader
	suspended    int       // number of transfers and membership changes that currently forbid a lease
	settled      time.Time // when the last suspension ended
}

// voter is another voter, as the readIndexer knows it.
type voter struct {
	id   raft.ServerID
	wake chan struct{} // capacity 1; tells serveVoter that a round waits for the voter

	// A round that gets this lock at once asks the voter itself.  Otherwise serveVoter does, and it
	// also takes over when the reply is late.
	asking  chanlock.Mutex  // guards the next three
	line    *transport.Line // nil if there is no connection
	pending uint64          // the round of the request in flight; 0 if there is none
	sent    time.Time       // when the pending request was sent

	// readIndexer.mu guards the rest.
	known   uint64        // the last round that this voter has confirmed
	granted uint64        // the last round for which it has given its lease
	took    time.Duration // latest latency; the request timeout while a request is pending or after it failed
}

// round returns the leader's commit index after it has confirmed that this node leads.  All changes
// that were acknowledged before the call are at or below that index, and so is every state that
// anybody has read.
func (c *readIndexer) round(ctx context.Context) (uint64, error) { return c.confirm(ctx, false) }

// lease is like round, but skips the round while this node holds a leader lease.
func (c *readIndexer) lease(ctx context.Context) (uint64, error) {
	if index, ok := c.leased(); ok {
		return index, nil
	}
	return c.confirm(ctx, true)
}

// leased returns the leader's commit index if this node has a lease.
func (c *readIndexer) leased() (index uint64, ok bool) {
	// Read the index before checking the lease.  Otherwise the lease could expire in between, and the
	// index would miss the writes of a new leader.
	index = c.raft.CommitIndex()
	c.mu.Lock()
	end := c.leaseEnd
	c.mu.Unlock()
	return index, time.Until(end) > 0 && c.leads()
}

// try is the fast path of round: it waits only for the fastest voters, and only for hedgeAfter.  It
// does nothing after a slow round, since it would probably just delay the full round.
func (c *readIndexer) try() (index uint64, ok bool) {
	if !c.quick.Load() {
		return 0, false
	}
	index = c.raft.CommitIndex()
	servers := c.members.servers()
	number := c.ask(servers, false)
	return index, c.quorum(servers, func(v *voter) bool { return v.known >= number }) && !c.isDeposed() && c.leads()
}

func (c *readIndexer) confirm(ctx context.Context, lease bool) (uint64, error) {
	began := time.Now()
	ctx, cancel := deadline.After(ctx, c.timing.request)
	defer cancel()
	index := c.raft.CommitIndex()
	servers := c.members.servers()
	number := c.ask(servers, lease)
	defer wakeUp(c.signal) // another round may wait, too
	defer func() { c.quick.Store(time.Since(began) < hedgeAfter) }()
	for hurried := false; !c.quorum(servers, func(v *voter) bool { return v.known >= number }); hurried = true {
		if !hurried {
			c.askAll(servers)
		}
		if c.isDeposed() {
			return 0, errNotRun
		}
		select {
		case <-c.signal:
		case <-ctx.Done():
			return 0, fmt.Errorf("%w: no quorum: %w", errNotRun, context.Cause(ctx))
		}
	}
	if c.isDeposed() || !c.leads() {
		return 0, errNotRun
	}
	if lease && c.quorum(servers, func(v *voter) bool { return v.granted >= number }) {
		c.extendLease(began)
	}
	return index, nil
}

// extendLease records that a quorum has granted leases after began.  A tenth of their duration is
// the margin for clock drift.
func (c *readIndexer) extendLease(began time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.suspended == 0 && began.After(c.settled) {
		c.leaseEnd = began.Add(c.timing.leaderLease() * 9 / 10)
	}
}

// suspendLease drops the lease, and prevents a new one until resume is called.  That is needed
// during a leadership transfer, and during a membership change, since a quorum of the new voters
// need not have granted anything.
func (c *readIndexer) suspendLease() (resume func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.suspended++
	c.leaseEnd = time.Time{}
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.suspended--
		c.settled = time.Now()
	}
}

// awaitLeaseExpiry returns true when the voters are free to elect another leader, and false if ctx ends
// before.  The lease must be suspended.
func (c *readIndexer) awaitLeaseExpiry(ctx context.Context) bool {
	for {
		c.mu.Lock()
		left := time.Until(c.grantedUntil)
		c.mu.Unlock()
		if left <= 0 {
			return true
		}
		if !deadline.Sleep(ctx, left) {
			return false
		}
	}
}

// Rounds are hedged.  A round first asks only enough voters for a quorum, the fastest ones.  It
// asks the others if these have not replied after hedgeAfter or cannot be asked at once, and
// periodically to measure their latency.
const (
	hedgeAfter   = 2 * time.Millisecond
	measureEvery = 64 // rounds
)

// ask begins a round, waits for the first answers, and returns the round's number.
func (c *readIndexer) ask(servers []raft.Server, lease bool) (number uint64) {
	number, fastest := c.begin(servers, lease)
	asked := fastest[:0]
	for _, v := range fastest {
		if !v.asking.TryLock() {
			wakeUp(v.wake)
			continue
		}
		if v.pending == 0 {
			c.send(v)
		}
		asked = append(asked, v)
	}
	until := time.Now().Add(hedgeAfter)
	for _, v := range asked {
		c.receive(v, until)
		v.asking.Unlock()
		if c.awaits(v, number) {
			wakeUp(v.wake)
		}
	}
	return number
}

// begin begins a round.  It returns its number, and the voters to ask first.
func (c *readIndexer) begin(servers []raft.Server, lease bool) (number uint64, fastest []*voter) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.asked++
	if lease && c.suspended == 0 {
		c.leasing = c.asked
	}
	others := c.othersLocked(servers)
	slices.SortFunc(others, func(a, b *voter) int { return cmp.Compare(a.took, b.took) })
	enough := (len(others) + 1) / 2 // this node completes the quorum
	if c.asked%measureEvery == 0 {
		for _, v := range others[enough:] {
			wakeUp(v.wake)
		}
	}
	return c.asked, others[:enough]
}

// askAll asks all voters that have not confirmed the latest round.
func (c *readIndexer) askAll(servers []raft.Server) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, v := range c.othersLocked(servers) {
		wakeUp(v.wake)
	}
}

// othersLocked returns the voters except this node.
func (c *readIndexer) othersLocked(servers []raft.Server) []*voter {
	var others []*voter
	for _, s := range servers {
		if s.Suffrage != raft.Voter || string(s.ID) == c.id {
			continue
		}
		v := c.voters[s.ID]
		if v == nil {
			v = &voter{id: s.ID, wake: make(chan struct{}, 1)}
			c.voters[s.ID] = v
			c.askers.Go(func() { c.serveVoter(v) })
		}
		others = append(others, v)
	}
	return others
}

// quorum reports whether a majority of the voters agrees.  This node always counts as agreeing.
func (c *readIndexer) quorum(servers []raft.Server, agrees func(*voter) bool) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	voters, agree := 0, 0
	for _, s := range servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		if v := c.voters[s.ID]; string(s.ID) == c.id || (v != nil && agrees(v)) {
			agree++
		}
	}
	return agree > voters/2
}

func (c *readIndexer) isDeposed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.deposed
}

// serveVoter sends one voter its requests until the term ends.  One request serves all rounds that
// began before it.
func (c *readIndexer) serveVoter(v *voter) {
	for {
		select {
		case <-v.wake:
		case <-c.ctx.Done():
			return
		}
		c.mu.Lock()
		number := c.asked // rounds that begin later wake the voter again, if they need it
		c.mu.Unlock()
		for tries := 0; c.awaits(v, number); tries++ {
			if c.askVoter(v) {
				continue
			}
			if _, isMember := c.members.server(string(v.id)); !isMember {
				break // a removed voter will never answer
			}
			// The first failure is retried at once, since it may only mean a stale connection.
			if tries > 0 && !sleepJittered(c.ctx, 10*time.Millisecond, nil) {
				return
			}
		}
	}
}

// awaits reports whether the round with that number still waits for the voter.
func (c *readIndexer) awaits(v *voter, number uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return v.known < number && !c.deposed
}

// askVoter sends a request, and reports whether the voter answered in time.  If not, it closes the
// connection, which the network may have dropped silently.
func (c *readIndexer) askVoter(v *voter) bool {
	v.asking.Lock()
	defer v.asking.Unlock()
	if v.line == nil {
		address := c.members.addressOf(v.id)
		if address == "" {
			return false // the voter has been removed
		}
		v.line, _ = c.members.line(c.ctx, peer{string(v.id), address}) // raft logs unreachable nodes
	}
	if v.pending == 0 {
		c.send(v)
	}
	if c.receive(v, time.Now().Add(c.timing.election)) {
		return true
	}
	v.hangUp()
	return false
}

// hangUp closes the connection, if there is one.  The caller holds v.asking.
func (v *voter) hangUp() {
	if v.line != nil {
		v.line.Close()
	}
	v.line, v.pending = nil, 0
}

// send asks a voter for its term, and for a lease if a round wants one.  The caller holds v.asking.
func (c *readIndexer) send(v *voter) {
	c.mu.Lock()
	// Read the round before sending.  A reply proves nothing about a round that began after its
	// request was sent.
	number := c.asked
	v.took = c.timing.request
	question := binary.BigEndian.AppendUint32(nil, transport.MaxWaitMillis)
	if c.leasing > v.known && c.suspended == 0 {
		question = binary.AppendUvarint(question, c.number)
		question = binary.AppendUvarint(question, uint64(c.timing.leaderLease().Milliseconds()))
	}
	c.mu.Unlock()
	v.pending, v.sent = number, time.Now()
	if v.line == nil || v.line.Send(byte(requestTerm), question) != nil {
		v.hangUp()
	}
}

// receive reports whether the pending request was answered by that time.  The caller holds
// v.asking.
func (c *readIndexer) receive(v *voter, until time.Time) bool {
	if v.pending == 0 {
		return false
	}
	kind, body, err := v.line.Receive(until)
	if err == transport.ErrNotYet {
		return false
	}
	f := transport.NewReader(body)
	theirs := f.Uint()
	granted := f.More() && f.Bool() // the reply has this only if a lease was requested
	if err != nil || code(kind) != codeOK || f.End() != nil {
		v.hangUp()
		return false
	}
	c.mu.Lock()
	v.took = time.Since(v.sent)
	if theirs > c.number {
		c.deposed = true
	} else {
		v.known = max(v.known, v.pending)
	}
	if granted {
		v.granted = max(v.granted, v.pending)
		c.grantedUntil = time.Now().Add(c.timing.leaderLease())
	}
	c.mu.Unlock()
	v.pending = 0
	wakeUp(c.signal)
	return true
}
