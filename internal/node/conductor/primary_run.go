package conductor

import (
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// exchange collects the requests of one batch, and their replies.
type exchange struct {
	unsent  []job
	replies chan timedReply // has room for all replies, since the receiving goroutine must not block
}

type timedReply struct {
	reply *pipeline.Reply
	took  time.Duration
}

func (x *exchange) keep(r *pipeline.Reply, took time.Duration) { x.replies <- timedReply{r, took} }

func (x *exchange) addCalls(calls []*queuedCall) {
	for _, c := range calls {
		x.unsent = append(x.unsent, job{request: c.request, forClient: true, done: x.keep})
	}
}

// runOn sends the calls and the request for the state, and reads the replies.
func (p *primary) runOn(m *primaryMember, b *batch) (o outcome) {
	l := b.link.memberConn
	x := &exchange{replies: make(chan timedReply, maxBatchCalls+1)}
	var deltaID uint64
	hasChanges := b.needsCommit || slices.ContainsFunc(b.calls, func(c *queuedCall) bool { return !c.read })
	if hasChanges {
		deltaID, o.err = p.runChanges(m, b, x)
	} else {
		x.addCalls(b.calls)
		o.err = l.finish(x.unsent)
	}
	for range len(x.replies) {
		r := <-x.replies
		o.replies, o.times = append(o.replies, r.reply), append(o.times, r.took)
	}
	switch n := len(o.replies); {
	case n > len(b.calls):
		state := o.replies[n-1]
		o.saving = o.times[n-1]
		o.replies, o.times = o.replies[:n-1], o.times[:n-1]
		o.change, o.events, o.err = p.effectsIn(m, state, deltaID, l)
	case n > 0 && m.kind().closesAfter(o.replies[n-1]):
		o.err = errClosedByCall
	}
	for _, r := range o.replies {
		if r.IsStream() && o.err == nil { // clients get no item streams, so release it
			if request, err := r.CloseStream(); err == nil {
				l.call(request) // the next batch notices a broken connection
			}
		}
	}
	return o
}

// runChanges runs a batch that ends with a request for the state, and returns the ID for its delta.
func (p *primary) runChanges(m *primaryMember, b *batch, x *exchange) (deltaID uint64, err error) {
	begin, err := p.beginRequest(m)
	if err != nil {
		return 0, err
	}
	if begin != nil { // the reply is ignored: after a failure the server requests its grants again
		x.unsent = append(x.unsent, job{request: begin, done: func(*pipeline.Reply, time.Duration) {}})
	}
	x.addCalls(b.calls)
	if err := p.keepOpen(m, b, x); err != nil {
		return 0, err
	}
	get, deltaID, err := p.stateRequest()
	if err != nil {
		return 0, err
	}
	return deltaID, b.link.finish(append(x.unsent, job{request: get, done: x.keep}))
}

// keepOpen adds the calls that arrive to a batch, and runs them, until the previous commit has ended.  The batch could
// not be committed sooner anyway.  In a later batch they would wait for three commits: that one, this batch's, and their own.
func (p *primary) keepOpen(m *primaryMember, b *batch, x *exchange) error {
	if b.previous.hasEnded() {
		return nil
	}
	defer signal(p.work) // The loop may take a signal that was meant for nextBatch.
	tooLong := time.After(maxOpenTime)
	for {
		added, mayGrow := p.grow(m, b)
		x.addCalls(added)
		if !mayGrow || b.previous.hasEnded() {
			return nil
		}
		if err := b.link.send(x.unsent); err != nil {
			return err
		}
		x.unsent = nil
		select {
		case <-p.work:
		case <-b.previous.done:
		case <-tooLong:
			return nil
		}
	}
}

// grow adds the queued calls to a running batch, and reports whether it should wait for more.
func (p *primary) grow(m *primaryMember, b *batch) (added []*queuedCall, mayGrow bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	isGivenUp := p.running != b
	// Grants are checked when a batch begins.  A later call could publish to a topic that was removed or forbidden before it.
	mayPublish := len(m.grants) > 0
	if isGivenUp || mayPublish || p.mustStepDownLocked(m) || !p.pace.isSavingCheap() {
		return nil, false
	}
	added = p.fillLocked(b)
	return added, !b.isFull
}

// stateRequest returns the request that ends a batch, and the ID for its delta.  The ID is 0 if the
// request asks for a whole state.
func (p *primary) stateRequest() (get *pipeline.Request, deltaID uint64, err error) {
	if !p.definition.hasPackageMethods() {
		get, err = pipeline.NewRequest(p.definition.Get)
		return get, 0, err
	}
	p.mu.Lock()
	c := p.history.chain()
	p.mu.Unlock()
	deltaID = rand.Uint64() | 1
	get, err = deltaRequest(deltaID, c)
	return get, deltaID, err
}

// effectsIn returns the change and the events in the reply to a stateRequest, and takes the member's notes.
func (p *primary) effectsIn(m *primaryMember, reply *pipeline.Reply, deltaID uint64, l *memberConn) (c change, events []publication, err error) {
	var report *batchReport
	if deltaID != 0 {
		if report, reply, err = p.reportIn(m, reply); err != nil {
			return nil, nil, err
		}
	}
	if report != nil {
		events = report.events
		p.mu.Lock()
		m.notes = report.notes
		p.mu.Unlock()
	}
	c, err = p.changeIn(reply, deltaID, l)
	return c, events, err
}

// changeIn checks the state in the reply to a stateRequest.
func (p *primary) changeIn(reply *pipeline.Reply, deltaID uint64, l *memberConn) (change, error) {
	if err := reply.Err(); errors.Is(err, python.ConnectionClosedError) { // the server is shutting down
		return nil, err
	}
	if deltaID != 0 {
		d, err := deltaIn(reply, deltaID)
		if err != nil {
			return nil, err
		}
		if d != nil {
			return d, nil
		}
	}
	if err := checkState(reply, p.definition.Get, l.call); err != nil {
		return nil, err
	}
	return plainState(reply.Message), nil
}
