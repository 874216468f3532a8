package conductor

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/backoff"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// followPause is the interval at which standbys get the deltas of a chain.
const followPause = 200 * time.Millisecond

func (d *delta) commitLogLocked(p *primary, results []byte, entries []fsm.NewEvent) (compacted bool, err error) {
	h := &p.history
	r := deltaRecord{id: d.id, results: results, data: d.data}
	chunks := span{id: d.id}
	if d.isSnapshot || len(results)+len(d.data) > maxRecordBytes {
		if err := p.appendChunksLogLocked(&chunks, d.data, p.mayCommitLocked); err != nil {
			return false, err
		}
		r.firstChunk, r.data = chunks.first, nil
	}
	if d.isSnapshot {
		next := &savedState{state: newChain(chunks, len(d.data), chunks.last), results: h.results.clone()}
		if err := next.results.apply(results); err != nil {
			return false, err
		}
		return true, p.checkpointLogLocked(next, p.mayCommitLocked, entries...)
	}
	if h.chain() == nil {
		return false, errors.New("conductor: the member has returned a delta, but the log has no snapshot")
	}
	for ; len(r.results) > maxRecordBytes; r.results = r.results[maxRecordBytes:] {
		if err := p.addLogLocked(partRecord(recordResults, d.id, r.results[:maxRecordBytes]), p.mayCommitLocked); err != nil {
			return false, err
		}
	}
	if err := p.addLogLocked(r.encode(), p.mayCommitLocked, entries...); err != nil {
		return false, err
	}
	if h.needsSnapshot() {
		signal(p.outweighed)
	}
	return false, nil
}

// appendChunksLogLocked adds data to the chunks of a span.
func (p *primary) appendChunksLogLocked(s *span, data []byte, valid func() error) error {
	for part := range slices.Chunk(data, maxRecordBytes) {
		if err := p.addLogLocked(partRecord(recordChunk, s.id, part), valid); err != nil {
			return err
		}
		s.last = p.next - 1
		if s.first == 0 {
			s.first = s.last
		}
	}
	return nil
}

// lastingSnapshotFailures is the number of consecutive failed snapshots at which the status reports
// the error.  Each member that stops in a deployment may interrupt one, and that needs no operator.
const lastingSnapshotFailures = 4

// keepChainShort takes a snapshot whenever the deltas outweigh the last one, until the engine stops.
func (p *primary) keepChainShort() {
	failures := 0 // consecutive failures
	for retry := backoff.New(time.Second, time.Minute); ; {
		select {
		case <-p.outweighed:
		case <-p.ctx.Done():
			return
		}
		err := p.takeSnapshot(p.ctx, (*history).needsSnapshot)
		if errors.Is(err, errOutdated) { // the chain has been replaced
			err = nil
		}
		failures++
		if err == nil {
			failures = 0
		}
		if err == nil || failures >= lastingSnapshotFailures {
			p.mu.Lock()
			p.snapshotErr = err
			p.mu.Unlock()
		}
		if err == nil {
			retry.Reset()
			continue
		}
		if failures == 1 && p.ctx.Err() == nil {
			p.log.Warn("conductor: take a snapshot", "object", p.object, "error", err)
		}
		signal(p.outweighed)
		if !retry.Wait(p.ctx) {
			return
		}
	}
}

// compact replaces the deltas of a chain by a snapshot.  A snapshot has no effect until it is whole, so
// one that is interrupted is taken again, until ctx ends.
func (p *primary) compact(ctx context.Context) error {
	hasDeltas := func(h *history) bool {
		c := h.chain()
		return c != nil && c.base != c.head
	}
	hindrance := errors.New("it needs a longer --timeout")
	for retry := backoff.New(retryDelay, maxRetryDelay); ; {
		err := p.takeSnapshot(ctx, hasDeltas)
		switch {
		case err == nil:
			return nil
		case p.ctx.Err() != nil:
			return err
		case isInterruption(err):
			hindrance = err
		case ctx.Err() == nil:
			return err
		}
		if !retry.Wait(ctx) {
			return fmt.Errorf("the changes of %s are saved, but no snapshot was taken in time: %w", p.object, hindrance)
		}
	}
}

var (
	errNoSource        = errors.New("no member is in sync")
	errSourceLags      = errors.New("it does not keep up with the changes")
	errSnapshotStalled = errors.New("the member has not answered within the node's --primary-timeout")
)

// isInterruption reports whether a snapshot has failed because its member was lost or its chain was
// replaced, and not because the state cannot be saved.
func isInterruption(err error) bool {
	isShuttingDown := errors.Is(err, python.ConnectionClosedError)
	lacksSource := errors.Is(err, errNoSource) || errors.Is(err, errSourceLags)
	return isShuttingDown || lacksSource || errors.Is(err, errConnEnded) || errors.Is(err, errOutdated)
}

// takeSnapshot copies the state of a member to the log, in pieces between the commits, and purges the deltas
// before it.  It does nothing unless isDue holds.
func (p *primary) takeSnapshot(ctx context.Context, isDue func(*history) bool) error {
	select {
	case p.snapshotLock <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	defer func() { <-p.snapshotLock }()
	p.mu.Lock()
	due, old, covered := isDue(&p.history), p.history.chain(), p.history.tail
	p.mu.Unlock()
	if !due {
		return nil
	}
	valid := func() error {
		if p.closed || !p.history.beginsLike(old) {
			return errOutdated
		}
		return nil
	}
	source, base, err := p.freezeState(ctx, old.head)
	if err != nil {
		return err
	}
	chunks, size, err := p.copySnapshot(ctx, source, valid)
	if err != nil {
		return err
	}
	return p.withLogLock(ctx, func() error {
		h := &p.history
		if !h.beginsLike(old) {
			return errOutdated
		}
		switch known, err := p.chainHas(p.ctx, p.object, h.chain(), base); {
		case err != nil:
			return err
		case !known || size == 0:
			return errors.New("conductor: the snapshot of the member is not of a committed state")
		}
		head := h.chain().head
		next := &chain{snapshot: chunks, base: base, head: head, size: size, tail: max(h.tail-covered-size, 0)}
		err := p.checkpointLogLocked(&savedState{state: next, results: h.results.clone()}, func() error {
			if err := valid(); err != nil || h.chain().head == head {
				return err
			}
			return errOutdated
		})
		if err == nil {
			p.purgeLogLocked()
		}
		return err
	})
}

// maxSnapshotStep bounds the bytes that a snapshot appends between two commits.  The last piece may
// exceed it.
const maxSnapshotStep = 16 << 20

// copySnapshot appends the pieces of a frozen state to the log.  It normally pauses for half of the
// time, so that calls can commit.  It skips the pauses while it has copied less than twice the bytes
// that calls have committed meanwhile, which bounds the growth of the log.
func (p *primary) copySnapshot(ctx context.Context, source *memberLink, valid func() error) (chunks span, size int, err error) {
	tail := func() int {
		p.mu.Lock()
		defer p.mu.Unlock()
		return p.history.tail
	}
	chunks.id = rand.Uint64()
	for before, done := tail(), false; !done; {
		due := 2*(tail()-before-size) - size
		var step []byte
		for !done && (len(step) == 0 || len(step) < min(due, maxSnapshotStep)) {
			piece, err := p.askBetweenBatches(ctx, source, "next")
			if err != nil {
				return chunks, 0, err
			}
			step, done = append(step, piece...), len(piece) == 0
		}
		size += len(step)
		began := time.Now()
		if err := p.withLogLock(ctx, func() error { return p.appendChunksLogLocked(&chunks, step, valid) }); err != nil {
			return chunks, 0, err
		}
		if due <= 0 && !deadline.Sleep(ctx, time.Since(began)) {
			return chunks, 0, context.Cause(ctx)
		}
	}
	return chunks, size, nil
}

// freezeState has a member begin a snapshot at or after a mark, and returns the snapshot's mark.
func (p *primary) freezeState(ctx context.Context, least mark) (*memberLink, mark, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for p.ctx.Err() == nil {
		p.mu.Lock()
		source, head := p.snapshotSourceLocked(), least
		if c := p.history.chain(); c != nil {
			head = c.head
		}
		p.mu.Unlock()
		if source != nil {
			b, err := p.askBetweenBatches(ctx, source, "snapshot", head.bytes())
			if at := parseMark(b); err != nil || at.number >= least.number {
				return source, at, err
			}
		}
		if !deadline.Sleep(ctx, followPause) {
			return nil, mark{}, errNoSource
		}
	}
	return nil, mark{}, context.Cause(p.ctx)
}

// snapshotSourceLocked returns the connection to a member in sync, or nil.  It prefers a standby, to
// keep the load off the primary.
func (p *primary) snapshotSourceLocked() (source *memberLink) {
	for _, i := range rand.Perm(len(p.members)) {
		if m := p.members[i]; m.statusLocked().InStep && !m.leaving && (source == nil || m != p.current) {
			source = m.link
		}
	}
	return source
}

// askBetweenBatches has the member's goroutine run one step of a snapshot.  A batch that waits
// behind the step has no health check yet, so a member that does not answer is disconnected.
func (p *primary) askBetweenBatches(ctx context.Context, link *memberLink, step string, args ...any) (b []byte, err error) {
	done := make(chan struct{})
	task := func() error {
		defer close(done)
		stalled := time.AfterFunc(p.opts.PrimaryTimeout, func() { link.disconnect(errSnapshotStalled) })
		defer stalled.Stop()
		b, err = link.stepBytes(joinedGet, step, args...)
		return err
	}
	for hasRun := false; !hasRun && err == nil; {
		// A lagging standby is busy with its resyncs, and the log would grow while it is awaited.
		if p.isLagging(link) {
			return nil, fmt.Errorf("member %s: %w", link.uri, errSourceLags)
		}
		select {
		case link.tasks <- task:
			<-done
			hasRun = true
		case <-link.ended:
			err = link.err
		case <-time.After(followPause):
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
	if err == nil {
		return b, nil
	}
	if link.ctx.Err() != nil {
		err = fmt.Errorf("%w: the member has left", errConnEnded)
	}
	return nil, fmt.Errorf("member %s: %w", link.uri, err)
}

// isReplaced reports whether s is a chain whose snapshot is no longer the base of the committed
// state.
func (p *primary) isReplaced(s storedState) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	c, isChain := s.(*chain)
	return isChain && !p.history.beginsLike(c)
}
