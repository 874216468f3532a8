package conductor

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// The engine of primary mode writes only by compare-and-append: a record is appended directly after
// the last one that the engine has read, or not at all.  So the first record of a new leader fences
// off the old one, whose commands the cluster would otherwise forward and apply.  Methods whose
// names end in LogLocked need [primary.logLock].

// Log compaction: a commit is written as a checkpoint, and the log before it is purged, when the
// log would grow by compactBytes, and by compactFactor times what a checkpoint adds to that commit.
const (
	compactBytes  = 4 << 20
	compactFactor = 4
)

// errOutdated means that the primary's state is not the committed one, or may not be.  Its
// uncommitted calls have to run again.
var errOutdated = errors.New("conductor: the state of the primary is outdated")

// withLogLock runs f with logLock held.  ctx bounds only the wait for the lock, since a canceled
// write could still be committed later.
func (p *primary) withLogLock(ctx context.Context, f func() error) error {
	select {
	case p.logLock <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	defer func() { <-p.logLock }()
	return f()
}

// followLog reads what others append, until the engine stops.
func (p *primary) followLog() {
	for {
		select {
		case <-p.logChanged:
			if err := p.withLogLock(p.ctx, p.catchUpLogLocked); err != nil {
				p.report(err)
			}
		case <-p.ctx.Done():
			return
		}
	}
}

// catchUpLogLocked reads the log to its end.
func (p *primary) catchUpLogLocked() error {
	for {
		t, ok := p.topic()
		if !ok {
			return unknownObject(p.object)
		}
		p.next = max(p.next, t.First)
		if t.Last < p.next {
			return nil
		}
		events, err := p.cluster.ReadEvents(p.ctx, t.Name, p.next, readBytes)
		if err != nil {
			return err
		}
		// The lease proves that no later leader wrote any of these events.
		if err := p.fence.pass(p.ctx); err != nil {
			return err
		}
		if err := p.absorb(events); err != nil {
			return err
		}
	}
}

// absorb applies events that this engine has not written.
func (p *primary) absorb(events []fsm.Event) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	before := p.history.through
	for i := range events {
		if err := p.history.add(&events[i]); err != nil {
			return fmt.Errorf("event %d: %w", events[i].Number, err)
		}
		p.next = events[i].Number + 1
	}
	if p.history.through != before {
		p.outdated = true
		p.version++
	}
	if p.started {
		p.takeOverLocked()
	}
	return nil
}

// appendLogLocked appends a record directly after the last one that the engine has read.  If others
// have appended meanwhile, it reads their records, appends nothing and returns false.  The entries go to
// the outbox if, and only if, the record is appended.
//
// The outcome is always known, unless the engine stops.
func (p *primary) appendLogLocked(record []byte, entries ...fsm.NewEvent) (bool, error) {
	command := p.appendCommandLogLocked(record, entries)
	for unsure := false; ; unsure = true {
		if _, ok := p.topic(); !ok {
			return false, unknownObject(p.object)
		}
		r, err := p.cluster.Apply(p.ctx, command)
		switch {
		case err != nil: // the record may have been committed, or may yet be
		case r.Code == fsm.OK:
			p.next++
			return true, nil
		case r.Code == fsm.ConditionFailed:
			var own bool
			if own, err = p.isInLog(p.next, record); err != nil {
				break
			}
			if own {
				p.next++
				return true, nil
			}
			return false, p.catchUpLogLocked()
		case r.Code == fsm.DiskFull:
			err = python.PyroError.New("the disk of node %s is full: %s takes no changes", p.fullNode(r), p.object)
			if !unsure { // otherwise an earlier attempt may still be committed
				return false, err
			}
		default:
			return false, fmt.Errorf("conductor: append to %s: code %d", p.object, r.Code)
		}
		p.report(err)
		if !deadline.Sleep(p.ctx, retryDelay) {
			return false, context.Cause(p.ctx)
		}
	}
}

// isInLog reports whether the event with that number is this record.
func (p *primary) isInLog(number uint64, record []byte) (bool, error) {
	if _, err := p.cluster.View(p.ctx); err != nil {
		return false, err
	}
	events, err := p.cluster.ReadEvents(p.ctx, topicOf(p.object), number, 1)
	return len(events) > 0 && events[0].Number == number && bytes.Equal(events[0].Data, record), err
}

// retryAppendLogLocked appends a record, and retries after each conflict.  Before each attempt it
// calls valid with p.mu locked, and gives up if that returns an error.
func (p *primary) retryAppendLogLocked(record []byte, valid func() error, entries ...fsm.NewEvent) error {
	for {
		p.mu.Lock()
		err := valid()
		p.mu.Unlock()
		if err != nil {
			return err
		}
		if ok, err := p.appendLogLocked(record, entries...); ok || err != nil {
			return err
		}
	}
}

// addLogLocked appends a record as [primary.retryAppendLogLocked] does, and applies it to the history.
func (p *primary) addLogLocked(record []byte, valid func() error, entries ...fsm.NewEvent) error {
	if err := p.retryAppendLogLocked(record, valid, entries...); err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.history.add(&fsm.Event{Number: p.next - 1, Data: record})
}

// recordUse makes sure that the log names the members that are in use.  The engine calls it before
// it sends anything to a member that the log does not name.
func (p *primary) recordUse() error {
	return p.withLogLock(p.ctx, func() error { return p.recordUseLogLocked(false) })
}

func (p *primary) recordUseLogLocked(evenIfSame bool) error {
	for {
		p.mu.Lock()
		p.takeOverLocked()
		used := p.usedLocked()
		p.mu.Unlock()
		if !evenIfSame && slices.Equal(used, p.recorded) {
			return nil
		}
		ok, err := p.appendLogLocked(usedRecord(p.term, used))
		if ok {
			p.recorded = used
		}
		if ok || err != nil {
			return err
		}
	}
}

// mayCommitLocked returns errOutdated if the primary's batches must not be committed.
func (p *primary) mayCommitLocked() error {
	if p.outdated || p.closed {
		return errOutdated
	}
	return nil
}

// commitLogLocked commits the results and the events of a batch with that many writes, and its change unless
// that is nil.  It reports whether it wrote a checkpoint, after which the caller calls purgeLogLocked.
func (p *primary) commitLogLocked(writes int, results []byte, c change, events []publication) (compacted bool, err error) {
	entries, err := p.stageLogLocked(events)
	if err != nil {
		return false, err
	}
	state, isPlain := c.(plainState)
	isSame := c == nil || (isPlain && bytes.Equal(state, p.history.plain()))
	if isSame {
		c = p.history.state.unchanged()
	}
	if compacted, err = c.commitLogLocked(p, results, entries); err != nil {
		return compacted, err
	}
	p.mayHaveStaged = false
	if isSame {
		return compacted, nil
	}
	p.mu.Lock()
	p.version++
	p.addLagLocked(writes)
	p.sizes = c.reportedSizes()
	p.mu.Unlock()
	signal(p.stale)
	return compacted, nil
}

func (s plainState) commitLogLocked(p *primary, results []byte, entries []fsm.NewEvent) (compacted bool, err error) {
	h := &p.history
	before, written := h.plain(), s
	if bytes.Equal(s, before) {
		written = nil
	}
	size := len(results) + len(written)
	// A checkpoint also has the old replies, and the state even if that is unchanged.
	repeated := h.results.size() + len(s) - len(written)
	isLogShort := h.tail+size <= max(compactBytes, compactFactor*repeated)
	if before != nil && isLogShort {
		if size <= maxRecordBytes {
			return false, p.addLogLocked(commitRecord(p.term, results, written), p.mayCommitLocked, entries...)
		}
		return false, p.addCommitPartsLogLocked(commitRecord(p.term, results, written), entries)
	}
	next := &savedState{state: s, results: h.results.clone()}
	if err := next.results.apply(results); err != nil {
		return false, err
	}
	return true, p.checkpointLogLocked(next, p.mayCommitLocked, entries...)
}

// checkpointLogLocked writes a checkpoint that covers the whole log.  It takes effect when its last
// part is committed, so the outbox entries are appended in the same command as that part.
func (p *primary) checkpointLogLocked(s *savedState, valid func() error, entries ...fsm.NewEvent) error {
	s.through = p.next - 1
	var last []byte
	for record := range s.records() {
		if last != nil {
			if err := p.retryAppendLogLocked(last, valid); err != nil {
				return err
			}
		}
		last = record
	}
	if err := p.retryAppendLogLocked(last, valid, entries...); err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.history.adopt(s)
	return nil
}

// purgeLogLocked purges the log before the checkpoint that was just written.  If that fails, the
// next checkpoint makes up for it.
func (p *primary) purgeLogLocked() {
	before := p.history.state.firstNeeded(p.history.through)
	if pinned := p.pinned.Load(); pinned != 0 {
		before = min(before, pinned)
	}
	err := p.recordUseLogLocked(true) // the purge removes the last recordUsed too
	if err == nil {
		_, err = p.cluster.Apply(p.ctx, fsm.Command{Kind: fsm.KindPurge, Name: topicOf(p.object), Number: before})
	}
	if err != nil && p.ctx.Err() == nil {
		p.log.Warn("conductor: drop the log before a checkpoint", "object", p.object, "error", err)
	}
}

// saveLogLocked returns the committed state, and writes it as a checkpoint if that shortens the log.  With
// final, it always writes one, which covers every event.
func (p *primary) saveLogLocked(final bool) (*savedState, error) {
	h := &p.history
	s := h.saved()
	// A chain needs its deltas until the next snapshot, so its checkpoint would only add a copy of the reply cache.
	shortensLog := h.changed && !h.state.hasTables()
	if !shortensLog && !final {
		return s, nil
	}
	through := h.through
	err := p.checkpointLogLocked(s, func() error {
		if h.through != through {
			return errOutdated
		}
		return nil
	})
	if err == nil {
		p.purgeLogLocked()
	}
	return s, err
}
