package conductor

import (
	"context"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// A call is skipped in two steps.  First the members stop before it, and those that have received
// it are resynced.  Once its skip record is committed, so that all later leaders agree, its client
// gets the verdict and the members continue.  The record ends with that verdict.

// errPoison is deliberately not a CommunicationError, which clients would retry.
var errPoison = python.PyroError.New("the call ended each server that ran it")

// dropLocked begins to skip a call, unless a client may have seen its effects.
func (c *active) dropLocked(to *activeCall, verdict *pipeline.Reply) bool {
	if to.number <= c.survived || to.skipped || to.verdict != nil {
		return false
	}
	to.verdict = verdict
	c.toDrop = append(c.toDrop, to)
	c.undoLocked(to)
	signal(c.drops)
	return true
}

// refuseLocked is dropLocked with an exception as the verdict.
func (c *active) refuseLocked(to *activeCall, request *pipeline.Request, why error) bool {
	verdict, err := request.RaisedReply(why)
	if err != nil {
		c.log.Error("conductor: cannot answer a skipped call", "object", c.object, "error", err)
		return false
	}
	return c.dropLocked(to, verdict)
}

// undoLocked resyncs the members that have received a call.
func (c *active) undoLocked(to *activeCall) {
	for _, m := range c.members {
		if m.sent >= to.number {
			m.resetLocked("it may have run a call that is left out")
		}
	}
}

// countCrash records that a member was lost while it ran only this call.  The call is skipped when
// the count exceeds the number of members: each may have tried it, and one twice.
func (c *active) countCrash(to *activeCall, request *pipeline.Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.countCrashLocked(to, request)
}

// countLeaseLossLocked counts a crash if a joined member has left during a long call.  A call that
// holds the GIL costs each server its lease, and would otherwise be replayed for ever.
func (m *activeMember) countLeaseLossLocked() {
	if !m.kind().hasLease() || m.conn == nil {
		return
	}
	if j, age := m.conn.oldest(); j.call != nil && age >= stallAfter {
		m.countCrashLocked(j.call, j.request)
	}
}

func (c *active) countCrashLocked(to *activeCall, request *pipeline.Request) {
	to.failures++
	if to.failures > len(c.members) && !to.settled {
		c.refuseLocked(to, request, errPoison)
	}
}

// rejectLocked records that a member has answered a call with an exception and closed the
// connection.  No member could replay that call and then the later ones, so it is skipped.
func (c *active) rejectLocked(to *activeCall, reply *pipeline.Reply) {
	to.failures++
	if to.failures >= len(c.members) {
		c.dropLocked(to, reply)
	}
}

// checkMethodsLocked refuses a new call of a method that only some members have.
func (c *active) checkMethodsLocked(next *activeCall) {
	for _, m := range c.members {
		if method, ok := m.lacksLocked(next.methods); ok && m.conn != nil && c.isOfferedLocked(method) {
			c.refuseLocked(next, next.request, python.AttributeError.New("member %s has no method %q: it can be called when all members have it", m.uri, method))
			return
		}
	}
}

// isOfferedLocked reports whether any connected member has a method.
func (c *active) isOfferedLocked(method string) bool {
	return slices.ContainsFunc(c.members, func(m *activeMember) bool { return m.conn != nil && slices.Contains(m.meta.Methods, method) })
}

// skip implements [engine].
func (c *active) skip(ctx context.Context) (string, error) {
	ctx, cancel := c.whileRunning(ctx)
	defer cancel()
	c.mu.Lock()
	j, age := c.blockingLocked()
	var method string
	switch {
	case age < stallAfter:
	case j.call == nil:
		method = c.skipReadLocked(j.request)
	case c.refuseLocked(j.call, j.request, c.errSkipped()):
		method = j.call.method
	}
	c.mu.Unlock()
	if method == "" {
		return "", errNothingToSkip
	}
	return method, c.await(ctx, func() bool { return j.call == nil || j.call.skipped })
}

func (c *active) errSkipped() error {
	return python.PyroError.New("the call blocked %s, and was dropped by replicate skip", c.object)
}

// writeRecords writes this engine's begin record, and then the skip records.
func (c *active) writeRecords(ctx context.Context) {
	begin := numbersRecord(recordBegin, c.id)
	for c.write(ctx, begin) != nil {
		if !deadline.Sleep(ctx, retryDelay) {
			return
		}
	}
	for ctx.Err() == nil {
		c.mu.Lock()
		c.toDrop = slices.DeleteFunc(c.toDrop, func(to *activeCall) bool { return to.skipped })
		var record []byte
		if len(c.toDrop) > 0 {
			record = append(numbersRecord(recordSkip, c.id, c.toDrop[0].number), c.toDrop[0].verdict.Message...)
			if len(record) > maxRecordBytes {
				record = numbersRecord(recordSkip, c.id, c.toDrop[0].number)
			}
			if c.writerID != c.id { // the begin record of a deposed leader came late
				record = begin
			}
		}
		c.mu.Unlock()
		if record == nil {
			select {
			case <-c.drops:
			case <-ctx.Done():
			}
		} else if c.write(ctx, record) != nil {
			deadline.Sleep(ctx, retryDelay)
		}
	}
}

// write appends a record under the leader's lease, and waits until the engine has read it.
func (c *active) write(ctx context.Context, record []byte) error {
	if err := c.fence.pass(ctx); err != nil {
		return err
	}
	number, err := c.append(ctx, c.object, record)
	if err != nil {
		return err
	}
	return c.await(ctx, func() bool { return c.read >= number })
}

// takeSkipLocked applies a skip record, unless a deposed leader wrote it.
//
// If the latest begin record was purged, the checkpoint is past it.  Any call after the checkpoint
// is then later than that record, so no earlier leader can have skipped it.
func (c *active) takeSkipLocked(record []byte) error {
	d := newReader(record)
	by, number := d.Uint(), d.Uint()
	i, ok := c.findLocked(number)
	if d.Err() != nil || !ok || (by != c.writerID && c.writerID != 0) || c.calls[i].skipped {
		return d.Err()
	}
	left := c.calls[i]
	if verdict, err := pipeline.ParseReply(slices.Clone(d.Rest())); err == nil {
		left.verdict = verdict
	} else if left.verdict == nil {
		left.err = errPoison // Stored data: an old record has no verdict, and had no other reason
	}
	if c.begun > 0 {
		c.log.Warn("conductor: call skipped", "object", c.object, "method", left.method)
	}
	left.skipped = true
	c.settleLocked(left, left.verdict)
	left.verdict = nil
	c.undoLocked(left)
	c.saver.requestLocked() // a checkpoint lets the log forget the call
	return nil
}
