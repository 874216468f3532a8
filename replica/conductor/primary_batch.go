package conductor

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

const (
	// probeAfter is how long a request may be unanswered before the engine health-checks the
	// primary, and the interval between checks.
	probeAfter = 500 * time.Millisecond
	// isolatedTimeout is how long the primary may fail health checks during a call's last attempt.
	// A single-threaded server fails them during any slow call.
	isolatedTimeout = 30 * time.Second
)

var (
	errHung    = errors.New("it answers neither its calls nor a new connection")
	errSkipped = errors.New("a call was skipped while it ran there")
	// errClosedByCall means that the server answered a call with an error and closed the connection.
	// It runs nothing after that call.
	errClosedByCall = errors.New("it closed the connection after an error")
)

// batch is a sequence of calls that share one read of the state and one commit.
type batch struct {
	calls   []*queuedCall
	link    *memberLink
	skipped *pipeline.Request // dropped by the operator; guarded by primary.mu
}

// outcome is the result of running a batch on the primary.
type outcome struct {
	replies []*pipeline.Reply // replies to a prefix of the calls; to all unless err is set
	state   []byte            // state after the calls; nil if all are reads, or err is set
	err     error             // an errUnsavable, or why the member is lost
	took    time.Duration
}

// pendingCommit is a commit of a batch that is in flight.
type pendingCommit struct {
	done chan struct{}
	ok   bool // set before done is closed
}

// wait reports whether the batch was committed.  A nil commit counts as committed.
func (c *pendingCommit) wait() bool {
	if c == nil {
		return true
	}
	<-c.done
	return c.ok
}

// runBatches runs calls on m for as long as its state equals the committed state plus the commit in
// flight.  Each batch runs while the previous one is committed.  No commit is in flight when
// runBatches returns.
func (p *primary) runBatches(m *standby) {
	var previous *pendingCommit
	for {
		b := p.nextBatch(m)
		if b == nil {
			previous.wait()
			return
		}
		o := p.execute(m, b)
		switch {
		case !previous.wait(): // b has run on a state that is rolled back
			p.requeue(b.calls)
			return
		case o.err != nil:
			p.abort(m, b, &o)
			return
		case p.mayHaveOverlapped(m, o.took):
			p.requeue(b.calls)
			return
		}
		c := &pendingCommit{done: make(chan struct{})}
		go func() {
			defer close(c.done)
			c.ok = p.commitBatch(b.calls, o.replies, o.state)
		}()
		previous = c
	}
}

// nextBatch waits for calls.  It returns nil when m has to step down.
func (p *primary) nextBatch(m *standby) *batch {
	for {
		p.mu.Lock()
		if p.sealed || p.outdated || m.leaving || !m.inSync || m.link.hasEnded() {
			p.mu.Unlock()
			return nil
		}
		if calls := p.takeLocked(); len(calls) > 0 {
			b := &batch{calls: calls, link: m.link}
			p.running = b
			p.mu.Unlock()
			return b
		}
		p.mu.Unlock()
		select {
		case <-p.work:
		case <-p.ctx.Done():
			return nil
		}
	}
}

// execute runs a batch on the primary.  It returns early if the primary hangs; the member's
// goroutine keeps waiting, and so learns when the calls have ended.
func (p *primary) execute(m *standby, b *batch) (o outcome) {
	result := make(chan outcome, 1)
	task := func() error {
		o := p.runOn(b.link.memberConn, b.calls)
		result <- o
		if errors.Is(o.err, errUnsavable) {
			return nil
		}
		return o.err
	}
	select {
	case b.link.tasks <- task:
		o = p.watch(m, b, result)
	case <-b.link.ended:
		o.err = errOutdated // nothing was sent
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.running = nil; b.skipped != nil {
		o.err = errSkipped
	}
	return o
}

// runOn sends the calls and the request for the state in one write, and reads the replies.
func (p *primary) runOn(l *memberConn, calls []*queuedCall) (o outcome) {
	began := time.Now()
	replies := make(chan *pipeline.Reply, len(calls)+1) // buffered: the receiving goroutine must not block
	keep := func(r *pipeline.Reply, _ time.Duration) { replies <- r }
	jobs := make([]job, 0, len(calls)+1)
	for _, c := range calls {
		jobs = append(jobs, job{request: c.request, done: keep})
	}
	if slices.ContainsFunc(calls, func(c *queuedCall) bool { return !c.read }) {
		get, err := pipeline.NewRequest(p.definition.Get)
		if err != nil {
			return outcome{err: err}
		}
		jobs = append(jobs, job{request: get, done: keep})
	}
	o.err = l.finish(jobs)
	o.took = time.Since(began)
	for range len(replies) {
		o.replies = append(o.replies, <-replies)
	}
	switch n := len(o.replies); {
	case n > len(calls):
		state := o.replies[n-1]
		o.replies = o.replies[:n-1]
		if o.err = checkState(state, p.definition.Get, l.call); o.err == nil {
			o.state = state.Message
		}
	case n > 0 && endsConnection(o.replies[n-1]):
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

// watch waits for the outcome of a batch.  It tells a slow call from a hung primary by a health
// check: a live server accepts another connection.
func (p *primary) watch(m *standby, b *batch, result <-chan outcome) outcome {
	timer := time.NewTimer(probeAfter)
	defer timer.Stop()
	ctx, cancel := context.WithCancel(m.ctx)
	defer cancel()
	var silent chan bool // result of the health check in progress
	heard := time.Now()
	for {
		select {
		case o := <-result:
			return o
		case <-timer.C:
			verdict := make(chan bool, 1)
			silent = verdict
			p.wg.Go(func() { verdict <- p.isUnresponsive(ctx, m) })
		case isUnresponsive := <-silent:
			timer.Reset(probeAfter)
			if _, age := b.link.running(); !isUnresponsive || age < probeAfter {
				heard = time.Now()
			} else if (!b.calls[0].isolated || time.Since(heard) > isolatedTimeout) && p.evictHung(m) {
				return outcome{err: errHung}
			}
		}
	}
}

// isUnresponsive reports whether a new connection to a member times out.  A refused connection
// counts as a response.
func (p *primary) isUnresponsive(ctx context.Context, m *standby) bool {
	l, err := p.fence.dial(ctx, m.uri, m.token, p.term)
	if err == nil {
		l.close()
	}
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, syscall.EHOSTUNREACH) || errors.Is(err, syscall.ENETUNREACH)
}

// commitBatch commits a batch and answers its calls.  If it reports false, the calls have failed or
// were requeued, and the primary must step down.
func (p *primary) commitBatch(calls []*queuedCall, replies []*pipeline.Reply, state []byte) bool {
	var results []byte
	for i, c := range calls {
		if !c.read {
			results = appendResult(results, c.key, replies[i].Message)
		}
	}
	answer := func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if state != nil {
			p.lastErr = nil
		}
		for i, c := range calls {
			p.finishLocked(c, replies[i].Message, nil)
		}
	}
	var err error
	if results == nil {
		// The batch has only reads.  All that they saw is committed, and the lease proves that
		// nothing later is.
		if err = p.fence.pass(p.ctx); err == nil {
			err = p.checkCurrent()
		}
		if err == nil {
			answer()
		}
	} else {
		err = p.withLogLock(p.ctx, func() error {
			compacted, err := p.commitLogLocked(results, state)
			if err != nil {
				return err
			}
			if answer(); compacted {
				p.purgeLogLocked()
			}
			return nil
		})
	}
	if err != nil {
		p.failCommit(calls, err)
	}
	return err == nil
}

// checkCurrent returns errOutdated if the primary's replies are invalid.
func (p *primary) checkCurrent() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.outdated {
		return errOutdated
	}
	return nil
}

// failCommit handles calls whose commit has failed.  Reads are requeued.  Changes fail with err,
// unless a retry can help.
func (p *primary) failCommit(calls []*queuedCall, err error) {
	again := errors.Is(err, errOutdated) || p.ctx.Err() != nil
	if !again {
		p.report(err)
	}
	var rest []*queuedCall
	p.mu.Lock()
	for _, c := range calls {
		if again || c.read {
			rest = append(rest, c)
		} else {
			p.finishLocked(c, nil, err)
		}
	}
	p.queue = slices.Concat(rest, p.queue)
	p.outdated = true
	p.mu.Unlock()
	signal(p.work)
}

// abort handles a batch that has no state to commit.  Its changes are rolled back, since the next
// primary starts from the committed state.  Each call either fails permanently or is requeued.
//
// A failure is committed like any reply.  So a client that retries gets the same reply, and a call
// that crashes servers does not crash more of them.
func (p *primary) abort(m *standby, b *batch, o *outcome) {
	if errors.Is(o.err, errUnsavable) {
		p.report(o.err)
	}
	var failed, again []*queuedCall
	var replies []*pipeline.Reply
	for i, c := range b.calls {
		if reply := p.verdict(m, b, o, i); reply != nil {
			failed, replies = append(failed, c), append(replies, reply)
		} else {
			again = append(again, c)
		}
	}
	p.requeue(again)
	if len(failed) > 0 {
		p.commitBatch(failed, replies, nil)
	}
}

// verdict returns the reply with which call i of an aborted batch fails, or nil if it runs again.
func (p *primary) verdict(m *standby, b *batch, o *outcome, i int) *pipeline.Reply {
	c := b.calls[i]
	var failure error
	switch {
	case o.err == errOutdated, m.ctx.Err() != nil: // no fault of the calls
	case o.err == errSkipped:
		inState := !slices.ContainsFunc(b.calls, func(c *queuedCall) bool { return c.request == b.skipped })
		if c.request == b.skipped || inState && !c.read {
			failure = python.PyroError.New("the operator has skipped the call, because %s did not return; %s is unchanged", b.skipped.Method(), p.object)
		}
	case errors.Is(o.err, errUnsavable):
		if !c.read {
			failure = python.PyroError.New("the call was rolled back: %v", o.err)
		}
	case o.err == errClosedByCall:
		if i == len(o.replies)-1 {
			return o.replies[i]
		}
	case !c.isolated:
		c.isolated = true
	case len(o.replies) > 0 && o.replies[0].Err() != nil: // the server closes after any exception of a callback method
		return o.replies[0]
	default:
		p.log.Warn("conductor: a call has failed on two members, and is dropped", "object", p.object, "method", c.request.Method(), "error", o.err)
		hint := ""
		if m.token == "" && c.request.Serializer().ID() == (python.Msgpack{}).ID() { // a stock server without it hangs up
			hint = ". Check that the servers have the package msgpack, which this call uses"
		}
		failure = python.PyroError.New("the server failed in both attempts to run %s; %s is unchanged%s", c.request.Method(), p.object, hint)
	}
	if failure == nil {
		return nil
	}
	reply, err := c.request.RaisedReply(failure)
	if err != nil {
		p.log.Error("conductor: encode an exception", "object", p.object, "error", err)
	}
	return reply
}

func (p *primary) skip(context.Context) (method string, err error) {
	p.mu.Lock()
	b := p.running
	if b != nil {
		if request, age := b.link.running(); age >= probeAfter {
			b.skipped, method = request, request.Method()
		}
	}
	p.mu.Unlock()
	if method == "" {
		return "", errNothingToSkip
	}
	b.link.disconnect()
	return method, nil
}
