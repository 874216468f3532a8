package cluster

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"
)

// reader makes linearizable reads possible on this node (Raft thesis, section 6.4): it learns from
// the leader up to which entry the state must be applied, and waits for that.
type reader struct {
	forward *forwarder
	machine *machine
	// asks and leaseAsks coalesce a follower's read-index requests.  The leader may answer leaseAsks
	// from its lease.  A leader uses [term.reads] and [term.leaseReads] instead.
	asks, leaseAsks *coalescer
	// complete is the latest time, in nanoseconds after epoch, as of which this node's state is
	// known to be complete: it has all that was committed before.  0 means never.
	complete atomic.Int64
}

func newReader(ctx context.Context, f *forwarder, m *machine) *reader {
	r := &reader{forward: f, machine: m}
	r.asks = &coalescer{Context: ctx, Run: func(ctx context.Context) (uint64, error) {
		return r.askIndex(ctx, nil)
	}}
	r.leaseAsks = &coalescer{Context: ctx, Run: func(ctx context.Context) (uint64, error) {
		return r.askIndex(ctx, []byte{1})
	}}
	return r
}

// catchUp returns when this node has applied all that was committed when catchUp was called.
func (r *reader) catchUp(ctx context.Context) error {
	if t, err := r.forward.leadership.term(); err == nil {
		return r.reach(ctx, t.reads)
	}
	return r.reach(ctx, r.asks)
}

// catchUpByLease is like catchUp, but relies on the leader lease.
func (r *reader) catchUpByLease(ctx context.Context) error {
	if t, err := r.forward.leadership.term(); err == nil {
		return r.reach(ctx, t.leaseReads)
	}
	return r.reach(ctx, r.leaseAsks)
}

// reach gets a read index from reads, and waits until this node has applied it.
func (r *reader) reach(ctx context.Context, reads *coalescer) error {
	if err := r.forward.refusal(ctx); err != nil {
		return err
	}
	began := int64(time.Since(epoch))
	index, err := reads.Do(ctx)
	if err != nil {
		return err
	}
	if r.machine.index() < index {
		if err := r.forward.stallRefusal(ctx); err != nil {
			return err
		}
		ctx, cancel := r.forward.bounded(ctx)
		defer cancel()
		if err := r.machine.wait(ctx, index); err != nil {
			return fmt.Errorf("%w: %w", errNotRun, err)
		}
	}
	for last := r.complete.Load(); last < began && !r.complete.CompareAndSwap(last, began); {
		last = r.complete.Load()
	}
	return nil
}

// isWithin reports whether this node's state is known to be stale by at most age.
func (r *reader) isWithin(age time.Duration) bool {
	complete := r.complete.Load()
	return complete > 0 && time.Since(epoch)-time.Duration(complete) <= age
}

// askIndex asks the leader for its read index.  With a body that is not empty the leader may use
// its lease.
func (r *reader) askIndex(ctx context.Context, body []byte) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, r.forward.timing.request)
	defer cancel()
	var index uint64
	local := func(ctx context.Context, t *term) (_ []byte, err error) {
		index, err = t.reads.Do(ctx)
		return nil, err
	}
	answer, err := r.forward.vouching(ctx, requestReadIndex, body, local)
	if err != nil || answer == nil {
		return index, err
	}
	return parseUint(answer)
}
