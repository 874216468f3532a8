package replica

import (
	"context"
	"crypto/rand"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/builds"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/servedcall"
)

// pending is a call whose caller waits at this replica.
type pending struct {
	call
	oneway bool          // the caller gets no reply, so it would not learn of a refusal
	end    func()        // releases an idempotency key that was made here; nil if the caller sent one
	taken  atomic.Bool   // claimed by the queue's reader, or by the caller who canceled it
	done   chan struct{} // closed when there is a result
	outcome
	err error // set if the call has failed without an outcome

	admitted time.Time     // when it passed the gate
	took     time.Duration // its service time, for the gate
	release  func()        // releases the admission ticket; nil until the call is admitted
}

func (p *pending) finish(o outcome, err error) {
	p.outcome, p.err = o, err
	if p.end != nil {
		p.end()
	}
	if p.release != nil {
		p.release()
	}
	close(p.done)
}

// hasCallersKey reports whether the caller sent the idempotency key.  Only such a call can be a
// retry.
func (p *pending) hasCallersKey() bool { return p.end == nil }

// turnAway fails a call that has not started here.  It reports the call as not executed only if the
// idempotency key was made here.  If the caller sent the key, an earlier attempt may have run.
func (p *pending) turnAway(err error) {
	if !p.hasCallersKey() {
		err = &servedcall.NotRunError{Err: err}
	}
	p.finish(outcome{}, err)
}

// queue holds calls until they go into the log together.
type queue struct {
	mu      sync.Mutex
	calls   []*pending
	left    int           // canceled calls still in calls; at most half of them
	others  [][]byte      // events without calls
	stopped error         // error for new calls; nil while the queue is open
	wake    chan struct{} // size 1
}

// wait adds a call to the queue, and waits for its outcome.
func (q *queue) wait(ctx context.Context, p *pending) (outcome, error) {
	q.mu.Lock()
	stopped := q.stopped
	if stopped == nil {
		q.calls = append(q.calls, p)
	}
	q.mu.Unlock()
	if stopped != nil {
		p.finish(outcome{}, stopped)
	}
	q.signal()
	select {
	case <-p.done:
		return p.outcome, p.err
	case <-ctx.Done():
		if p.taken.CompareAndSwap(false, true) { // the queue's reader will skip the call
			p.finish(outcome{}, context.Cause(ctx))
			q.leave()
		}
		return outcome{}, context.Cause(ctx)
	}
}

// leave records that a queued call was canceled.  It compacts the queue, so that such calls do not
// pile up while the log is unavailable.
func (q *queue) leave() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.left++
	if 2*q.left > len(q.calls) {
		q.calls = slices.DeleteFunc(q.calls, func(p *pending) bool { return p.taken.Load() })
		q.left = 0
	}
}

// post puts an event without calls into the queue.
func (q *queue) post(event []byte) {
	q.mu.Lock()
	q.others = append(q.others, event)
	q.mu.Unlock()
	q.signal()
}

func (q *queue) signal() { signal(q.wake) }

// signal wakes the reader of a channel of size 1, without waiting for it.
func signal(wake chan<- struct{}) {
	select {
	case wake <- struct{}{}:
	default:
	}
}

// batchBytes bounds an event with several calls.
const batchBytes = 256 << 10

// take returns the next event: a posted one, or a batch of calls together with those calls.  The
// event is nil if the queue is empty.
func (q *queue) take(claim builds.Claim, member memberID, batch uint64) (event []byte, calls []*pending) {
	q.mu.Lock()
	defer q.mu.Unlock()
	defer func() {
		if len(q.calls)+len(q.others) > 0 {
			q.signal() // another writer can take the rest
		}
	}()
	if len(q.others) > 0 {
		event, q.others = q.others[0], q.others[1:]
		return event, nil
	}
	head := callsHead{member: member, batch: batch}
	rand.Read(head.seed[:])
	taken := 0
	for _, p := range q.calls {
		size := len(p.args) + len(p.method) + len(p.from.Principal) + len(p.from.Address) + 64
		if len(calls) > 0 && len(event)+size > batchBytes {
			break
		}
		taken++
		if !p.taken.CompareAndSwap(false, true) {
			continue
		}
		if calls == nil {
			event = make([]byte, 0, min(len(q.calls)*(size+16)+80, batchBytes+size))
			event = head.append(claim.AppendCallsPrefix(event))
		}
		event = p.call.append(event)
		calls = append(calls, p)
	}
	q.calls = q.calls[taken:]
	if len(q.calls) == 0 {
		q.calls = nil
	}
	return event, calls
}

// next takes the first call, or returns nil.
func (q *queue) next() *pending {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.calls) > 0 {
		p := q.calls[0]
		q.calls[0], q.calls = nil, q.calls[1:]
		if p.taken.CompareAndSwap(false, true) {
			return p
		}
	}
	return nil
}

func (q *queue) isEmpty() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.calls) == 0
}

// stop fails the queued calls, and all later ones, with err.
func (q *queue) stop(err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.stopped = err
	for _, p := range q.calls {
		if p.taken.CompareAndSwap(false, true) {
			p.finish(outcome{}, err)
		}
	}
	q.calls = nil
}
