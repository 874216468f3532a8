package conductor

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

const (
	// probeAfter is how long a request may be unanswered before the engine health-checks the
	// primary, and the interval between checks.
	probeAfter = 500 * time.Millisecond
	// lastAttemptTimeout is the least time for which the primary may fail health checks during a
	// call's last attempt.  A single-threaded server fails them during any slow call.
	lastAttemptTimeout = 30 * time.Second
	// maxAttempts is how many members may be lost during a call before it fails.
	maxAttempts = 2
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
	skipped *pipeline.Request // the request that the operator has skipped; guarded by primary.mu
	// afterReads is set if reads have run since the state was last saved.  One of them may have changed it.
	afterReads bool
	// needsCommit is set if the state is committed even if all calls are reads.
	needsCommit bool
}

// outcome is the result of running a batch on the primary.
type outcome struct {
	replies []*pipeline.Reply // replies to a prefix of the calls; to all unless err is set
	change  change            // nil if the batch needs no commit, or err is set
	events  []publication     // committed with the change
	err     error             // an errUnsavable, or why the member is lost
	took    time.Duration
	times   []time.Duration // service times of the replies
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
func (p *primary) runBatches(m *primaryMember) {
	var previous *pendingCommit
	for afterReads := false; ; {
		b := p.nextBatch(m)
		if b == nil {
			previous.wait()
			return
		}
		o := p.execute(m, b)
		b.afterReads = afterReads
		afterReads = o.change == nil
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
			began := time.Now()
			c.ok = p.commitBatch(b.calls, o.replies, o.change, o.events)
			if c.ok {
				p.measure(&o, time.Since(began))
			}
		}()
		previous = c
	}
}

// measure records the durations of a committed batch.
func (p *primary) measure(o *outcome, commit time.Duration) {
	var tail time.Duration
	for _, d := range o.times[1:] {
		tail += d
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pace.tail.add(tail)
	if o.change != nil {
		p.pace.overhead.add(o.took - o.times[0] - tail + commit)
	}
}

// nextBatch waits for calls.  It returns nil when m has to step down.
func (p *primary) nextBatch(m *primaryMember) *batch {
	for {
		p.mu.Lock()
		if p.isHaltedLocked() || p.outdated || m.leaving || !m.inSync || m.link.hasEnded() {
			p.mu.Unlock()
			return nil
		}
		if calls := p.takeLocked(); len(calls) > 0 {
			b := &batch{calls: calls, link: m.link, needsCommit: m.needsCommit}
			m.needsCommit = false // If the batch fails, a resync sets it again.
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
func (p *primary) execute(m *primaryMember, b *batch) (o outcome) {
	result := make(chan outcome, 1)
	task := func() error {
		o := p.runOn(m, b)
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
	for i, took := range o.times {
		b.calls[i].ticket.Done(took)
	}
	p.running = nil
	if b.skipped != nil {
		o.err = errSkipped
	}
	return o
}

// runOn sends the calls and the request for the state in one write, and reads the replies.
func (p *primary) runOn(m *primaryMember, b *batch) (o outcome) {
	l, calls := b.link.memberConn, b.calls
	began := time.Now()
	type timed struct {
		reply *pipeline.Reply
		took  time.Duration
	}
	replies := make(chan timed, len(calls)+1) // buffered: the receiving goroutine must not block
	keep := func(r *pipeline.Reply, took time.Duration) { replies <- timed{r, took} }
	hasChanges := b.needsCommit || slices.ContainsFunc(calls, func(c *queuedCall) bool { return !c.read })
	jobs := make([]job, 0, len(calls)+2)
	if hasChanges {
		begin, err := p.beginRequest(m)
		if err != nil {
			return outcome{err: err}
		}
		if begin != nil { // the reply is ignored: after a failure the server requests its grants again
			jobs = append(jobs, job{request: begin, done: func(*pipeline.Reply, time.Duration) {}})
		}
	}
	for _, c := range calls {
		jobs = append(jobs, job{request: c.request, forClient: true, done: keep})
	}
	var deltaID uint64
	if hasChanges {
		var get *pipeline.Request
		var err error
		if get, deltaID, err = p.stateRequest(); err != nil {
			return outcome{err: err}
		}
		jobs = append(jobs, job{request: get, done: keep})
	}
	o.err = l.finish(jobs)
	o.took = time.Since(began)
	for range len(replies) {
		r := <-replies
		o.replies, o.times = append(o.replies, r.reply), append(o.times, r.took)
	}
	switch n := len(o.replies); {
	case n > len(calls):
		state := o.replies[n-1]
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

// stateRequest returns the request that ends a batch, and the ID for its delta.  The ID is 0 if the
// request asks for a whole state.
func (p *primary) stateRequest() (get *pipeline.Request, deltaID uint64, err error) {
	if !p.definition.hasPackageMethods() || p.cluster.LocalView().Format() < chainFormat {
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

// commitBatch commits a batch and answers its calls.  If it reports false, the calls have failed or
// were requeued, and the primary must step down.
func (p *primary) commitBatch(calls []*queuedCall, replies []*pipeline.Reply, change change, events []publication) bool {
	var results []byte
	writes := 0
	for i, c := range calls {
		if !c.read {
			results = appendResult(results, c.key, replies[i].Message)
			writes++
		}
	}
	answer := func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if change != nil {
			p.lastErr = nil
		}
		for i, c := range calls {
			p.finishLocked(c, replies[i].Message, nil)
		}
	}
	var err error
	if results == nil && change == nil {
		// The batch has only reads.  The state that they saw is committed, and the lease proves that
		// no other leader has committed a newer one.
		if err = p.fence.pass(p.ctx); err == nil {
			err = p.checkCurrent()
		}
		if err == nil {
			answer()
		}
	} else {
		err = p.withLogLock(p.ctx, func() error {
			compacted, err := p.commitLogLocked(writes, results, change, events)
			if err != nil {
				return err
			}
			answer()
			if compacted {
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
func (p *primary) abort(m *primaryMember, b *batch, o *outcome) {
	if errors.Is(o.err, errUnsavable) {
		p.report(o.err)
	}
	var failed, again []*queuedCall
	var replies []*pipeline.Reply
	p.mu.Lock()
	if errors.Is(o.err, errUnsavable) || o.err == errClosedByCall {
		p.pace.noteBadCall(len(b.calls))
	}
	for i, c := range b.calls {
		if reply := p.verdictLocked(m, b, o, i); reply != nil {
			failed, replies = append(failed, c), append(replies, reply)
		} else {
			again = append(again, c)
		}
	}
	p.mu.Unlock()
	p.requeue(again)
	if len(failed) > 0 {
		p.commitBatch(failed, replies, nil, nil)
	}
}

// verdictLocked returns the reply with which call i of an aborted batch fails, or nil if it runs again.
func (p *primary) verdictLocked(m *primaryMember, b *batch, o *outcome, i int) *pipeline.Reply {
	c := b.calls[i]
	var failure error
	switch {
	case o.err == errOutdated, p.ctx.Err() != nil: // no fault of the calls
	case o.err == errSkipped:
		inState := !slices.ContainsFunc(b.calls, func(c *queuedCall) bool { return c.request == b.skipped })
		if c.request == b.skipped || (inState && !c.read) {
			failure = python.PyroError.New("the operator has skipped the call, because %s did not return; %s is unchanged", b.skipped.Method(), p.object)
		}
	case errors.Is(o.err, errUnsavable):
		if len(b.calls) == 1 && (c.isolated || !b.afterReads) {
			failure = python.PyroError.New("the call was rolled back: %v", o.err)
		}
		c.isolated = true
	case o.err == errClosedByCall:
		if i == len(o.replies)-1 {
			return o.replies[i]
		}
	case c.failures < maxAttempts-1:
		c.failures++
		c.isolated = true
	case len(o.replies) > 0 && o.replies[0].Err() != nil: // the server closes after any exception of a callback method
		return o.replies[0]
	default:
		p.log.Warn("conductor: a call has failed on two members, and is dropped", "object", p.object, "method", c.request.Method(), "error", o.err)
		failure = errFailedTwice(p.object, c.request.Method(), m.kind().lossHint(c.request))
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

// errFailedTwice returns an error that is deliberately not a CommunicationError, which clients would
// retry.
func errFailedTwice(object, method, hint string) error {
	return python.PyroError.New("the server failed in both attempts to run %s; %s is unchanged%s", method, object, hint)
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
	b.link.disconnect(errSkipped)
	return method, nil
}
