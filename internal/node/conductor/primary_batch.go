package conductor

import (
	"context"
	"errors"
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
	// primary.mu guards these four while the batch is [primary].running, since it may grow then.
	calls  []*queuedCall
	bytes  int
	work   time.Duration // the estimated service time of the calls
	isFull bool

	link *memberLink
	// previous is the commit that was in flight when the batch began.  It may have ended, or be nil.
	previous *pendingCommit
	skipped  *pipeline.Request // the request that the operator has skipped; guarded by primary.mu
	// silence says why the primary seems hung, or is nil.  primary.mu guards it.
	silence error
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
	times   []time.Duration   // service times of the replies
	saving  time.Duration     // service time of the request for the state
}

// took returns for how long the primary has worked on the batch.
func (o *outcome) took() time.Duration { return sum(o.times) + o.saving }

func sum(times []time.Duration) (total time.Duration) {
	for _, d := range times {
		total += d
	}
	return total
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

// hasEnded reports whether wait would return at once.
func (c *pendingCommit) hasEnded() bool {
	if c == nil {
		return true
	}
	select {
	case <-c.done:
		return true
	default:
		return false
	}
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
		b.previous = previous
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
		case p.mayHaveOverlapped(m, o.took()):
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
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pace.tail.add(sum(o.times[1:]))
	if o.change != nil {
		p.pace.saving.add(o.saving)
		p.pace.commit.add(commit)
	}
}

// mustStepDownLocked reports whether the primary m may get no more calls.
func (p *primary) mustStepDownLocked(m *primaryMember) bool {
	return p.isHaltedLocked() || p.outdated || m.leaving || !m.inSync || m.link.hasEnded()
}

// nextBatch waits for calls.  It returns nil when m has to step down.
func (p *primary) nextBatch(m *primaryMember) *batch {
	b := new(batch)
	for {
		p.mu.Lock()
		if p.mustStepDownLocked(m) {
			p.mu.Unlock()
			return nil
		}
		if added := p.fillLocked(b); len(added) > 0 {
			b.link, b.needsCommit = m.link, m.needsCommit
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
	failures := b.calls[0].failures // A call that has failed before is alone in its batch.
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
		o = p.watch(m, b.link, failures, result)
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

func (p *primary) skip(ctx context.Context) (method string, err error) {
	p.mu.Lock()
	b, request := p.slowRequestLocked()
	p.mu.Unlock()
	if request == nil {
		return "", errNothingToSkip
	}
	if b.link.conn.HoldsReplies() {
		// The request may have ended just now, with its reply held behind the call that hangs.
		select {
		case <-time.After(maxHoldTime):
		case <-ctx.Done():
			return "", context.Cause(ctx)
		}
	}
	p.mu.Lock()
	later, laterRequest := p.slowRequestLocked()
	isStillRunning := later == b && laterRequest == request
	if isStillRunning {
		b.skipped = request
	}
	p.mu.Unlock()
	if !isStillRunning {
		return "", errNothingToSkip
	}
	b.link.disconnect(errSkipped)
	return request.Method(), nil
}

// slowRequestLocked returns the request that the operator may skip, and its batch, or nil.
func (p *primary) slowRequestLocked() (*batch, *pipeline.Request) {
	if b := p.running; b != nil {
		if request, age := b.link.running(); age >= probeAfter {
			return b, request
		}
	}
	return nil, nil
}
