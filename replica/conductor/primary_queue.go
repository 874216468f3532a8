package conductor

import (
	"context"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/once"
	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// A batch is bounded, so that it goes to the primary in one write and its first call does not wait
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

	waiters int // guarded by primary.mu
	// isolated marks a call whose batch failed with its member.  It gets one more attempt, in a
	// batch of its own.  Only the goroutine that runs batches uses the field.
	isolated bool
}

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
		err = python.ProtocolError.New("a call in primary mode needs an idempotency key")
	}
	return c, err
}

// id identifies the call.  The floor may differ between two copies of it.
func (c *queuedCall) id() once.Number {
	return once.Number{Session: c.key.Session, Sequence: c.key.Sequence}
}

// call queues a call and returns its reply.
func (p *primary) call(ctx context.Context, c *queuedCall) ([]byte, error) {
	p.mu.Lock()
	c = p.enqueueLocked(c)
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
		case <-overdue.C:
			if err := p.checkVacancy(); err != nil {
				p.leave(c)
				return nil, err
			}
			overdue.Reset(memberTimeout / 5)
		}
	}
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
	case p.current != nil || p.sealed || time.Since(p.vacantSince) < memberTimeout:
		return nil
	case !p.started && p.lastErr != nil:
		return python.ConnectionClosedError.New("%s cannot start: %v", p.object, p.lastErr)
	}
	return python.ConnectionClosedError.New("no member of %s can be reached and takes the state", p.object)
}

// enqueueLocked adds a waiter to the pending call with the key of c, and returns that call.  If
// there is none, it queues c.
func (p *primary) enqueueLocked(c *queuedCall) *queuedCall {
	if !c.read {
		if first := p.pending[c.id()]; first != nil {
			first.waiters++
			return first
		}
		p.pending[c.id()] = c
	}
	c.waiters = 1
	p.queue = append(p.queue, c)
	signal(p.work)
	return c
}

// leave removes a waiter.  A queued call without waiters is canceled.
func (p *primary) leave(c *queuedCall) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if c.waiters--; c.waiters > 0 {
		return
	}
	if i := slices.Index(p.queue, c); i >= 0 {
		p.queue = slices.Delete(p.queue, i, i+1)
		p.finishLocked(c, nil, context.Canceled)
	}
}

// takeLocked removes the calls of the next batch from the queue.  It answers duplicates of
// committed calls from the reply cache.
func (p *primary) takeLocked() (calls []*queuedCall) {
	taken, size := 0, 0
	for _, c := range p.queue {
		if len(calls) > 0 && (c.isolated || calls[0].isolated || len(calls) == maxBatchCalls || size > maxBatchBytes) {
			break
		}
		taken++
		if !c.read {
			if reply, seen := p.history.results.lookup(c.key); seen {
				var err error
				if reply == nil {
					err = errKeyExpired
				}
				p.finishLocked(c, reply, err)
				continue
			}
		}
		calls, size = append(calls, c), size+c.request.Bytes()
	}
	p.queue = slices.Delete(p.queue, 0, taken)
	return calls
}

// requeue puts calls that were not committed back at the head of the queue.
func (p *primary) requeue(calls []*queuedCall) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.queue = slices.Concat(calls, p.queue)
}

// finishLocked answers a call.  If it was committed, the history must have its key by now.
func (p *primary) finishLocked(c *queuedCall, reply []byte, err error) {
	if !c.read {
		delete(p.pending, c.id())
	}
	c.reply, c.err = reply, err
	close(c.done)
}
