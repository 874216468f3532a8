package conductor

import (
	"context"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/once"
)

// activeCall is a client's call in the object's log.
type activeCall struct {
	number   uint64
	method   string
	methods  []string      // the methods of a batch, or just method
	key      *once.Number  // nil unless the call is deduplicated
	answered chan struct{} // closed when settled

	// The engine's lock guards the rest.
	request  *pipeline.Request // nil if the request was evicted from memory
	settled  bool
	reply    *pipeline.Reply // the first reply; nil before it arrives, and after its eviction
	err      error           // the result, if there is no reply
	by       *activeMember   // the member that sent reply
	took     time.Duration   // service time of the first reply
	original *activeCall     // an earlier call with the same key, whose reply this one shares
	skipped  bool            // no member may run the call
	verdict  *pipeline.Reply // reply to send once the call is skipped; while set, members stop before the call
	known    bool            // the call was sent to a member that has its methods
	failures int             // number of member connections that the call has broken
}

// callKey identifies the attempts at one call.
type callKey struct {
	session  [16]byte
	sequence uint64
}

func (c *activeCall) id() callKey { return callKey{c.key.Session, c.key.Sequence} }

// callIn returns the call in an event, or nil if the event is another kind of record.
func callIn(e *fsm.Event) (*activeCall, error) {
	if len(e.Data) == 0 {
		return nil, fsm.ErrCorrupt
	}
	kind := recordKind(e.Data[0])
	if kind != recordCall && kind != recordKeyedCall {
		return nil, nil
	}
	r, err := pipeline.ParseRequest(e.Data[1:])
	if err != nil { // unexpected: the node that appended it has parsed it
		return nil, err
	}
	c := &activeCall{number: e.Number, method: r.Method(), methods: r.Methods(), request: r, answered: make(chan struct{})}
	if kind == recordKeyedCall {
		key, ok, err := keyOf(r)
		if !ok {
			return c, err
		}
		c.key = &key
	}
	return c, nil
}

// admitLocked records the key of a call, or skips the call as a duplicate.  It sees all calls after
// a checkpoint in log order, so every leader makes the same decision.
func (c *active) admitLocked(next *activeCall) {
	if next.key == nil {
		return
	}
	if _, seen := c.keys.lookup(*next.key); !seen {
		var reply []byte
		if next.reply != nil { // an earlier leader has skipped the call
			reply = next.reply.Message
		}
		c.keys.record(*next.key, reply)
		if !next.settled {
			c.awaited[next.id()] = next
		}
		return
	}
	next.skipped = true
	next.original = c.awaited[next.id()]
	if next.original == nil {
		next.err = errKeyExpired
		c.recallLocked(next)
	}
}

// recallLocked settles a call that will not run, with the cached reply of its key, if any.
func (c *active) recallLocked(old *activeCall) {
	var reply *pipeline.Reply
	if old.key != nil {
		if message, _ := c.keys.lookup(*old.key); message != nil {
			reply, _ = pipeline.ParseReply(message) // on error the reply counts as lost
		}
	}
	c.settleLocked(old, reply)
}

// settleLocked sets the reply of a call and wakes its waiters, unless it is settled.  reply may be
// nil.
func (c *active) settleLocked(to *activeCall, reply *pipeline.Reply) {
	if to.settled {
		return
	}
	to.settled, to.reply = true, reply
	close(to.answered)
	if to.key != nil && c.awaited[to.id()] == to {
		delete(c.awaited, to.id())
		if _, seen := c.keys.lookup(*to.key); seen && reply != nil {
			c.keys.record(*to.key, reply.Message)
		}
	}
	if reply == nil {
		return
	}
	c.replies = append(c.replies, to)
	c.replyBytes += len(reply.Message)
	for len(c.replies) > 1 && (c.replyBytes > maxCachedBytes || len(c.replies) > 8*minCachedCalls) {
		c.replyBytes -= len(c.replies[0].reply.Message)
		c.replies[0].reply = nil
		c.replies = c.replies[1:]
	}
}

// answeredBy records the member's reply to a call, and compares it with the first reply.
func (s *activeSession) answeredBy(to *activeCall, reply *pipeline.Reply, took time.Duration) {
	s.mu.Lock()
	if s.session.Err() != nil { // the member is about to be resynced
		s.mu.Unlock()
		return
	}
	s.done = max(s.done, to.number)
	first := to.reply
	if !to.settled {
		to.by, to.took = s.activeMember, took
		s.answers = max(s.answers, to.number)
		s.settleLocked(to, reply)
		signal(s.saver.wake)
	}
	if reply.IsStream() { // clients get no item streams, so release it
		if closing, err := reply.CloseStream(); err == nil {
			s.queueReadLocked(&activeRead{Request: closing})
		}
	}
	s.mu.Unlock()
	if first != nil && !equivalent(first, reply) {
		s.saver.compare(to)
	}
}

var errAnswerLost = python.ConnectionClosedError.New("the call has run, and its answer is lost")

// answerTo waits for the reply to the call with the given event number.
func (c *active) answerTo(ctx context.Context, number uint64) ([]byte, error) {
	var asked *activeCall
	if err := c.await(ctx, func() bool {
		if i, ok := c.findLocked(number); ok {
			asked = c.calls[i]
			if asked.original != nil {
				asked = asked.original
			}
		}
		return c.read >= number && c.begun > 0
	}); err != nil {
		return nil, err
	}
	if asked == nil {
		return nil, errAnswerLost
	}
	for {
		select {
		case <-asked.answered:
			c.mu.Lock()
			reply, err := asked.reply, asked.err
			c.mu.Unlock()
			switch {
			case reply != nil:
				// Check the lease: the reply is not valid if a new leader has resynced the members.
				return reply.Message, c.fence.pass(ctx)
			case err != nil:
				return nil, err
			}
			return nil, errAnswerLost
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		case <-time.After(memberTimeout / 20):
			if c.noMemberReachable() {
				return nil, python.ConnectionClosedError.New("no member of %s can be reached; the call will run when one is back", c.object)
			}
		}
	}
}

// noMemberReachable reports whether no member has been connected for memberTimeout.
func (c *active) noMemberReachable() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Since(c.lost) >= memberTimeout && !slices.ContainsFunc(c.members, func(m *activeMember) bool { return m.conn != nil })
}
