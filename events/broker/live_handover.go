package broker

import (
	"context"
	"encoding/binary"
	"slices"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// When a callback moves, the worker at its new owner queues the events from then on. It makes no call
// until the worker at the old owner, its predecessor, has finished, provided that the old owner still answers.
// Nothing waits for a subscription that has ended, so calls can overlap if a callback unsubscribes from
// everything during a call, and subscribes again.
const (
	// removalDelay replaces takeoverDelay if the old owner was removed from the cluster. It cannot be asked
	// any more, but the callback may still be running its last call.
	removalDelay = 5 * time.Second
	// predecessorTimeout is how long a worker waits for one call of a predecessor.
	predecessorTimeout = time.Minute
	// wideQueueTime is how long the new owner's queue is enlarged. That covers the wait for a stopping node,
	// and gives the callback time to catch up.
	wideQueueTime   = 2 * time.Minute
	predecessorPoll = 50 * time.Millisecond
)

// question is a message between the workers of one callback. It is encoded as a byte, a uvarint and a
// string. The answer is a uvarint, which is 1 for yes. A node of release 0.10 answers with an error.
type question struct {
	kind     byte
	assigned uint64 // [fsm.Subscriber].Assigned of the worker that asks, or for askPosition that of its predecessor
	uri      string
}

// The kinds of questions.
const (
	askHasWork   = 0xcf // does a predecessor at your node still have work?
	askMayFinish = 0xd0 // does your worker wait for me, so that I may have another lease?
	askPosition  = 0xd2 // up to which revision has your worker got the events of durable topics?
)

// unsure is the answer to askMayFinish of a node that cannot read the current state.
const unsure = 2

// assignment is a node's ownership of a callback.
type assignment struct {
	node     string
	assigned uint64 // [fsm.Subscriber].Assigned
}

// succession is the time at which a worker may begin. Its methods are safe for concurrent use.
type succession struct {
	predecessor assignment // zero unless the callback has moved to this worker

	mu    sync.Mutex // guards what follows
	begin time.Time  // when the leases of all predecessors have expired
	lends bool       // a predecessor can get another lease
}

// lend postpones the beginning by one lease, and reports whether that was still possible.
func (s *succession) lend() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.lends {
		return false
	}
	s.begin = time.Now().Add(takeoverDelay)
	return true
}

// untilBegin returns the time until no predecessor has a lease.
func (s *succession) untilBegin() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Until(s.begin)
}

// tryBegin ends the lending, unless a predecessor has had a lease at or after the given time. It reports
// whether it did.
func (s *succession) tryBegin(since time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.begin.After(since) {
		return false
	}
	s.lends = false
	return true
}

// awaitPredecessors returns when no earlier worker of the callback can begin a call, and none runs one or
// that has taken too long. It returns false if the broker stops.
func (w *worker) awaitPredecessors() bool {
	var before []string
	for pause := time.Duration(0); deadline.Sleep(w.ctx, pause); pause = max(w.untilBegin(), predecessorPoll) {
		asked := time.Now()
		working, silent := w.nodesWithWork()
		// A node's previous answer stands for one question that it misses.
		mayWork := len(working) > 0 || slices.ContainsFunc(silent, func(node string) bool { return slices.Contains(before, node) })
		if !mayWork && w.tryBegin(asked) {
			return true
		}
		before = working
	}
	return false
}

// nodesWithWork returns the nodes at which a predecessor still has work, and those that give no answer. It
// asks all, since the callback may have moved twice.
func (w *worker) nodesWithWork() (working, silent []string) {
	for _, node := range append(w.siblings.peers.alive(time.Now()), w.self) {
		answer, err := w.siblings.ask(w.ctx, node, question{askHasWork, w.assigned, w.uri.String()})
		if err != nil {
			silent = append(silent, node)
		} else if isYes(answer) {
			working = append(working, node)
		}
	}
	return working, silent
}

// inherit waits for the predecessors, and delivers the events of durable topics that they have not got.
// It returns the revision up to which they have, and false if the broker stops.
func (w *worker) inherit() (position uint64, ok bool) {
	w.nodesWithWork() // The question tells a stalled node at once where to send later events.
	deadline.Sleep(w.ctx, w.untilBegin())
	// The trail has reached the assignment by now, and a long wait could push its entries out.
	trail := w.siblings.trailOf(w.uri.String(), w.fedAfter)
	if !w.awaitPredecessors() {
		return 0, false
	}
	return w.catchUp(trail), true
}

// latestOwner returns the worker's own assignment, unless a later one has asked about it.
func (w *worker) latestOwner() assignment {
	if successor := w.successor.Load(); successor != nil {
		return *successor
	}
	return assignment{w.self, w.assigned}
}

// mayFinish reports whether the present owner of the callback gives this worker another lease. If it does
// not, isRefused tells a refusal from silence, as of an owner whose disk hangs too.
func (w *worker) mayFinish(owner string) (may, isRefused bool) {
	// A refusal is not final at first, because the owner may not have learned of the assignment yet.
	ctx, cancel := context.WithTimeout(w.ctx, ownerLease)
	defer cancel()
	for {
		answer, _ := w.siblings.ask(ctx, owner, question{askMayFinish, w.assigned, w.uri.String()}) // an error counts as no
		if isYes(answer) {
			return true, false
		}
		isUnsure := slices.Equal(answer, []byte{unsure})
		if !isUnsure && !deadline.HasEnded(ctx) {
			isRefused = true
		}
		if !deadline.Sleep(ctx, predecessorPoll) {
			return false, isRefused
		}
	}
}

// ask puts a question to a node, which may be this one.
func (c *callbacks) ask(ctx context.Context, node string, q question) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	if node == c.self {
		return c.answer(ctx, q), nil
	}
	body := varint.AppendBytes(binary.AppendUvarint([]byte{q.kind}, q.assigned), q.uri)
	return c.cluster.Send(ctx, node, body)
}

func isYes(answer []byte) bool { return len(answer) == 1 && answer[0] == 1 }

// receiveQuestion answers the question of another node.
func (c *callbacks) receiveQuestion(ctx context.Context, from string, body []byte) ([]byte, error) {
	r := varint.NewReader(body, protocol.ErrMalformed)
	q := question{kind: r.Byte(), assigned: r.Uint(), uri: r.Text(maxURIBytes)}
	if err := r.End(); err != nil {
		return nil, err
	}
	if !c.isRunning() {
		return nil, errNotRunning()
	}
	if q.kind == askHasWork {
		c.noteMove(q.uri, q.assigned, from)
	}
	return c.answer(ctx, q), nil
}

func (c *callbacks) answer(ctx context.Context, q question) []byte {
	switch q.kind {
	case askMayFinish:
		lends, err := c.lend(ctx, q.uri, q.assigned)
		if err != nil {
			return []byte{unsure}
		}
		return varint.AppendBool(nil, lends)
	case askPosition:
		return binary.AppendUvarint(nil, c.finalPosition(q.uri, q.assigned))
	}
	return varint.AppendBool(nil, c.hasEarlierWork(q.uri, q.assigned))
}

// noteMove sends the later events of a callback to its new owner, and tells the workers here where to get
// their leases. A node whose disk hangs does not learn of the move from the log, and stock publishers stay with it.
func (c *callbacks) noteMove(uri string, assigned uint64, node string) {
	c.peers.mu.Lock()
	defer c.peers.mu.Unlock()
	c.router.mu.Lock()
	defer c.router.mu.Unlock()
	if cb := c.all[uri]; cb != nil && max(cb.sub.Assigned, cb.heardOf) < assigned {
		cb.release()
		cb.owner, cb.heardOf = c.peers.get(node), assigned
	}
	c.noteSuccessorLocked(uri, assignment{node, assigned})
}

// noteSuccessorLocked tells the earlier workers of a callback at this node where to get their leases.
func (c *callbacks) noteSuccessorLocked(uri string, successor assignment) {
	for _, w := range c.running[uri] {
		if w.latestOwner().assigned < successor.assigned {
			w.successor.Store(&successor)
		}
	}
}

// hasEarlierWork reports whether a worker from before an assignment still has work at this node, and does not hang.
func (c *callbacks) hasEarlierWork(uri string, assigned uint64) bool {
	c.router.mu.Lock()
	defer c.router.mu.Unlock()
	return slices.ContainsFunc(c.running[uri], func(w *worker) bool { return w.assigned < assigned && w.hasWork() && !w.isHung() })
}

// lend reports whether the callback has moved to this node after an assignment, and its worker will wait
// for another lease. It makes the linearizable read for the node that asks, whose disk may hang.
func (c *callbacks) lend(ctx context.Context, uri string, assigned uint64) (bool, error) {
	view, err := c.cluster.View(ctx)
	if err != nil {
		return false, err
	}
	sub, _ := view.Subscriber(uri)
	c.router.mu.Lock()
	defer c.router.mu.Unlock()
	return sub.Assigned > assigned && slices.ContainsFunc(c.running[uri], func(w *worker) bool { return w.assigned == sub.Assigned && w.lend() }), nil
}

// wouldSendBack reports whether a batch has events for a callback that, as far as this node knows, belongs
// to the sender. The callback has then moved here, and the sender has learned that first.
func (ps *peers) wouldSendBack(from string, in *peerBatch) bool {
	ps.router.mu.Lock()
	defer ps.router.mu.Unlock()
	for _, item := range in.items {
		for _, uri := range item.targets {
			if cb, ok := ps.router.callbacks[uri].(*callback); ok && cb.owner != nil && cb.owner.node == from {
				return true
			}
		}
	}
	return false
}

// catchUpWithSubscribers waits until this node routes by the current subscribers, or ctx ends.
func (ps *peers) catchUpWithSubscribers(ctx context.Context) {
	if view, err := ps.cluster.View(ctx); err == nil {
		ps.waitUntil(ctx, func() bool { return ps.subscribersVersion >= view.SubscribersVersion() })
	}
}
