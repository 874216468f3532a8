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
const (
	// predecessorTimeout is the longest wait for a predecessor. It is the time that a stopping node has.
	predecessorTimeout = 20 * time.Second
	// backlogTimeout is the part of that time in which the predecessor may begin calls for its queued
	// events. The rest is for the last of these calls.
	backlogTimeout  = predecessorTimeout / 2
	predecessorPoll = 50 * time.Millisecond
)

// question is a message between the workers of one callback. It is encoded as a byte, a uvarint and a
// string. The answer is one byte, which is 1 for yes. A node of release 0.10 answers with an error.
type question struct {
	kind     byte
	assigned uint64 // [fsm.Subscriber].Assigned of the worker that asks
	uri      string
}

// The kinds of questions.
const (
	askHasWork   = 0xcf // does a predecessor at your node still have work?
	askMayFinish = 0xd0 // does your worker wait for me, so that I may have another lease?
)

// succession is the time at which a worker may begin. Its methods are safe for concurrent use.
type succession struct {
	hasPredecessor bool

	mu         sync.Mutex // guards what follows
	begin      time.Time  // when the leases of all predecessors have expired
	lendsUntil time.Time  // until when a predecessor can get another lease; zero once the worker has begun
}

// lend postpones the beginning by one lease, and reports whether that was still possible.
func (s *succession) lend() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !time.Now().Before(s.lendsUntil) {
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
	s.lendsUntil = time.Time{}
	return true
}

// awaitPredecessors returns when no earlier worker of the callback runs a call or can begin one. It
// returns false if the broker stops.
func (w *worker) awaitPredecessors() bool {
	if !w.hasPredecessor {
		return true
	}
	giveUp := time.Now().Add(predecessorTimeout)
	var working []string
	for deadline.Sleep(w.ctx, max(w.untilBegin(), predecessorPoll)) {
		asked := time.Now()
		if asked.After(giveUp) {
			w.log.Warn("events: the previous node is still calling a callback; later calls may overlap with that one", "uri", w.uri.String(), "nodes", working)
			return true
		}
		working = w.nodesWithWork(working)
		if len(working) == 0 && w.tryBegin(asked) {
			return true
		}
	}
	return false
}

// nodesWithWork returns the nodes at which a predecessor still has work. It asks all, since the callback
// may have moved twice. Before is the previous result, which stands for a node that misses one question.
func (w *worker) nodesWithWork(before []string) (nodes []string) {
	for _, node := range append(w.siblings.peers.alive(time.Now()), w.self) {
		hasWork, err := w.siblings.ask(w.ctx, node, question{askHasWork, w.assigned, w.uri.String()})
		if hasWork || (err != nil && slices.Contains(before, node)) {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// mayFinish reports whether the present owner of the callback gives this worker another lease.
func (w *worker) mayFinish(owner string) bool {
	// A refusal is not final at first, because the owner may not have learned of the assignment yet.
	ctx, cancel := context.WithTimeout(w.ctx, ownerLease)
	defer cancel()
	for {
		may, _ := w.siblings.ask(w.ctx, owner, question{askMayFinish, w.assigned, w.uri.String()}) // an error counts as no
		if may || !deadline.Sleep(ctx, predecessorPoll) {
			return may
		}
	}
}

// ask puts a question to a node, which may be this one.
func (c *callbacks) ask(ctx context.Context, node string, q question) (bool, error) {
	if node == c.self {
		return c.answer(q), nil
	}
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	body := varint.AppendBytes(binary.AppendUvarint([]byte{q.kind}, q.assigned), q.uri)
	answer, err := c.cluster.Send(ctx, node, body)
	return err == nil && isYes(answer), err
}

func isYes(answer []byte) bool { return len(answer) == 1 && answer[0] == 1 }

// receiveQuestion answers the question of another node.
func (c *callbacks) receiveQuestion(from string, body []byte) ([]byte, error) {
	r := varint.NewReader(body, protocol.ErrMalformed)
	q := question{kind: r.Byte(), assigned: r.Uint(), uri: r.Text(maxURIBytes)}
	if err := r.End(); err != nil {
		return nil, err
	}
	if q.kind == askHasWork {
		c.noteMove(q.uri, q.assigned, from)
	}
	return varint.AppendBool(nil, c.answer(q)), nil
}

func (c *callbacks) answer(q question) bool {
	if q.kind == askMayFinish {
		return c.lend(q.uri, q.assigned)
	}
	return c.hasEarlierWork(q.uri, q.assigned)
}

// noteMove sends the later events of a callback to its new owner. A node whose
// disk hangs does not learn of the move from the log, and stock publishers stay with it.
func (c *callbacks) noteMove(uri string, assigned uint64, node string) {
	c.peers.mu.Lock()
	defer c.peers.mu.Unlock()
	c.router.mu.Lock()
	defer c.router.mu.Unlock()
	if cb := c.all[uri]; cb != nil && cb.sub.Assigned < assigned {
		cb.release()
		cb.owner = c.peers.get(node)
	}
}

// hasEarlierWork reports whether a worker from before an assignment still has work at this node.
func (c *callbacks) hasEarlierWork(uri string, assigned uint64) bool {
	c.router.mu.Lock()
	defer c.router.mu.Unlock()
	return slices.ContainsFunc(c.running[uri], func(w *worker) bool { return w.assigned < assigned && w.hasWork() })
}

// lend reports whether a worker from after an assignment will wait at this node for another lease.
func (c *callbacks) lend(uri string, assigned uint64) bool {
	c.router.mu.Lock()
	defer c.router.mu.Unlock()
	workers := c.running[uri]
	if len(workers) == 0 {
		return false
	}
	latest := workers[len(workers)-1]
	return latest.assigned > assigned && latest.lend()
}
