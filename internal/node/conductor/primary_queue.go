package conductor

import (
	"context"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/once"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/admission"
)

// A batch is bounded, so that it can go to the primary in one write and its first call does not wait
// for too many others.
const (
	maxBatchCalls = maxInflight / 2
	maxBatchBytes = 1 << 20
)

// queuedCall is a client's call in primary mode, from its arrival to its answer.
type queuedCall struct {
	request *pipeline.Request
	read    bool
	key     once.Number // idempotency key; zero for a read

	done  chan struct{} // closed when reply and err are set
	reply []byte
	err   error

	// primary.mu guards the rest.
	ticket   *admission.Ticket
	waiters  int
	exempt   bool // the call is not shed, since it has started or is being retried
	failures int  // attempts that have ended with the loss of the primary
	isolated bool // the call runs in a batch of its own, because its earlier batch has failed
}

// maxAbandoned bounds [primary].abandoned.
const maxAbandoned = 4096

func newQueuedCall(message []byte, read bool) (*queuedCall, error) {
	request, err := pipeline.ParseRequest(message)
	if err != nil {
		return nil, err
	}
	c := &queuedCall{request: request, read: read, done: make(chan struct{})}
	if read {
		return c, nil
	}
	var keyed bool
	if c.key, keyed, err = keyOf(request); err == nil && !keyed {
		err = python.ProtocolError.New("a call of a replicated object needs an idempotency key")
	}
	return c, err
}

// id identifies the call.  The floor may differ between two copies of it.
func (c *queuedCall) id() once.Number {
	return once.Number{Session: c.key.Session, Sequence: c.key.Sequence}
}

// call queues a call and returns its reply.
func (p *primary) call(ctx context.Context, c *queuedCall, q *leaderRequest) ([]byte, error) {
	p.mu.Lock()
	c = p.enqueueLocked(c, q.deadline)
	late := p.shedIfLateLocked(c)
	p.mu.Unlock()
	overdue := time.NewTimer(memberTimeout)
	defer overdue.Stop()
	for {
		select {
		case <-c.done:
			return c.reply, c.err
		case <-p.ctx.Done():
			return c.replyOr(context.Cause(p.ctx))
		case <-ctx.Done():
			p.leave(c)
			return c.replyOr(context.Cause(ctx))
		case <-late:
			p.mu.Lock()
			late = p.shedIfLateLocked(c)
			p.mu.Unlock()
		case <-overdue.C:
			if err := p.checkVacancy(); err != nil && !q.oneway {
				p.leave(c)
				return nil, err
			}
			overdue.Reset(memberTimeout / 5)
		}
	}
}

// shedIfLateLocked sheds a queued call that can no longer finish in time.  It returns when to check
// again, or nil.
func (p *primary) shedIfLateLocked(c *queuedCall) <-chan time.Time {
	if c.exempt || c.ticket == nil {
		return nil
	}
	if slack := c.ticket.Slack(p.pace.replyDelay()); slack > 0 {
		return time.After(slack)
	}
	if p.current == nil { // this is an outage and not overload; checkVacancy reports it
		return time.After(retryDelay)
	}
	if p.dequeueLocked(c) && !p.recallLocked(c) {
		p.finishLocked(c, nil, admission.ErrOverloaded)
	}
	return nil
}

// replyOr returns the reply if the call has one by now, which saves a retry, and otherwise err.
func (c *queuedCall) replyOr(err error) ([]byte, error) {
	select {
	case <-c.done:
		if c.err == nil {
			return c.reply, nil
		}
	default:
	}
	return nil, err
}

// checkVacancy returns an error if the object has been without a primary for too long.
func (p *primary) checkVacancy() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.current != nil || p.isHaltedLocked() || time.Since(p.vacantSince) < memberTimeout:
		return nil
	case !p.started && p.lastErr != nil:
		return python.ConnectionClosedError.New("%s cannot start: %v", p.object, p.lastErr)
	}
	return python.ConnectionClosedError.New("no member of %s can be reached and takes the state", p.object)
}

// enqueueLocked adds a waiter to the pending call with the key of c, and returns that call.  If
// there is none, it answers c from the reply cache, sheds it, or queues it.
func (p *primary) enqueueLocked(c *queuedCall, deadline time.Time) *queuedCall {
	if !c.read {
		if first := p.pending[c.id()]; first != nil {
			first.waiters++
			first.exempt = true
			return first
		}
		if p.started && p.recallLocked(c) {
			return c
		}
		p.pending[c.id()] = c
		c.failures, c.exempt = p.abandoned[c.id()]
		if c.exempt {
			c.isolated, deadline = true, time.Time{}
			delete(p.abandoned, c.id())
		}
	}
	var err error
	if c.ticket, err = p.admission.Admit(c.request.Method(), deadline); err != nil {
		p.finishLocked(c, nil, err)
		return c
	}
	c.waiters, c.exempt = 1, deadline.IsZero()
	p.queue = append(p.queue, c)
	signal(p.work)
	return c
}

// recallLocked answers a duplicate of a committed call, and reports whether c is one.
func (p *primary) recallLocked(c *queuedCall) bool {
	if c.read {
		return false
	}
	reply, seen := p.history.results.lookup(c.key)
	switch {
	case reply != nil:
		p.finishLocked(c, reply, nil)
	case seen:
		p.finishLocked(c, nil, errKeyExpired)
	}
	return seen
}

// dequeueLocked removes a call from the queue, and reports whether it was there.
func (p *primary) dequeueLocked(c *queuedCall) bool {
	i := slices.Index(p.queue, c)
	if i >= 0 {
		p.queue = slices.Delete(p.queue, i, i+1)
	}
	return i >= 0
}

// leave removes a waiter.  A queued call without waiters is canceled.
func (p *primary) leave(c *queuedCall) {
	p.mu.Lock()
	defer p.mu.Unlock()
	c.waiters--
	if c.waiters == 0 && p.dequeueLocked(c) {
		p.abandonLocked(c)
	}
}

func (p *primary) abandonLocked(c *queuedCall) {
	if c.isolated && !c.read {
		if len(p.abandoned) >= maxAbandoned {
			clear(p.abandoned)
		}
		p.abandoned[c.id()] = c.failures
	}
	p.finishLocked(c, nil, context.Canceled)
}

// fillLocked moves calls from the queue to a batch until that is full, and returns them.  On the way it
// finishes calls that must not run, such as duplicates and calls that would miss their deadline.
func (p *primary) fillLocked(b *batch) (added []*queuedCall) {
	before, taken := len(b.calls), 0
	limit, unbatched := p.pace.batchTime(p.current.syncTook), p.pace.isUnbatched()
	for _, c := range p.queue {
		cost := c.ticket.Cost(limit)
		needsNewBatch := c.isolated || b.work+cost >= limit
		if needsNewBatch && len(b.calls) > 0 {
			b.isFull = true
		}
		if b.isFull {
			break
		}
		taken++
		switch {
		case p.recallLocked(c):
		case c.waiters == 0:
			p.abandonLocked(c)
		case c.read && !p.definition.reads(c.request.Methods(), p.meta.Contracts):
			p.finishLocked(c, nil, errNotReadOnly)
		case !c.exempt && c.ticket.Slack(p.pace.replyDelay()) <= 0:
			p.finishLocked(c, nil, admission.ErrOverloaded)
		default:
			c.exempt = true
			b.calls = append(b.calls, c)
			b.bytes += c.request.Bytes()
			b.work += cost
			b.isFull = unbatched || needsNewBatch || len(b.calls) == maxBatchCalls || b.bytes > maxBatchBytes
		}
	}
	p.queue = slices.Delete(p.queue, 0, taken)
	return b.calls[before:]
}

// requeue puts calls that were not committed back at the head of the queue.
func (p *primary) requeue(calls []*queuedCall) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.queue = slices.Concat(calls, p.queue)
}

// finishLocked answers a call.  If it was committed, the history must have its key by now.
// Otherwise a retry would find the key neither there nor in p.pending, and would run again.
func (p *primary) finishLocked(c *queuedCall, reply []byte, err error) {
	if !c.read {
		delete(p.pending, c.id())
	}
	c.ticket.Done(admission.NotRun)
	c.reply, c.err = reply, err
	close(c.done)
}
