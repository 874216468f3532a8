package storage

import (
	"math"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// Overlap lets a leader write entries to its own disk while it replicates them (Raft thesis,
// section 10.2.1).  A commit then waits for the disks once, not twice in a row.
//
// hashicorp/raft sends an entry only after its log store has returned, and from then on counts the
// leader among those that have it.  With Overlap the store returns before the write has ended.
// That is safe if the node keeps three rules:
//
//   - It writes in the background only while no entry can be committed without another voter.
//   - While it leads, raft learns that a follower has an entry only after [Overlap.Await] has
//     returned for that entry.  So nothing is committed that the leader does not have on disk.
//   - When it follows again, it acknowledges entries only after the pending write has ended.
//
// After a crash, followers may have an entry that the leader has lost.  That entry was not
// committed, and the next leader commits or replaces it like any other.
//
// At most one write is pending, so a crash can tear only the last one.  The zero value is ready.
// One goroutine at a time may call Begin; the other methods are safe for concurrent use.
type Overlap struct {
	pending atomic.Pointer[pendingWrite] // nil if all entries are on the disk; stays after an error
}

type pendingWrite struct {
	entries []*raft.Log
	done    chan struct{}
	err     error // set before done is closed
}

// Begin waits for the previous write, and calls store in the background.  The entries must be
// consecutive, and not empty.  The error is that of an earlier write: after a failure nothing is
// written any more.
func (w *Overlap) Begin(entries []*raft.Log, store func([]*raft.Log) error) error {
	if err := w.Wait(); err != nil {
		return err
	}
	p := &pendingWrite{entries: entries, done: make(chan struct{})}
	w.pending.Store(p)
	go func() {
		defer close(p.done)
		p.err = store(entries)
		if p.err == nil {
			w.pending.Store(nil)
		}
	}()
	return nil
}

// Wait returns when the write in flight has ended, with its error.
func (w *Overlap) Wait() error { return w.Await(math.MaxUint64, nil) }

// Await returns nil when the entries up to an index are on the disk, and else the error of their
// write.  It returns [raft.ErrTransportShutdown] if giveUp is closed before.
func (w *Overlap) Await(index uint64, giveUp <-chan struct{}) error {
	p := w.pending.Load()
	if p == nil || index < p.entries[0].Index {
		return nil
	}
	select {
	case <-p.done:
		return p.err
	case <-giveUp:
		return raft.ErrTransportShutdown
	}
}

// Err returns the error of a write that has failed, or nil.  It does not wait.  Raft has not heard
// of that error, so the node must see to it that raft stops leading.
func (w *Overlap) Err() error {
	p := w.pending.Load()
	if p == nil {
		return nil
	}
	select {
	case <-p.done:
		return p.err
	default:
		return nil
	}
}

// Entry returns an entry that is being written, or nil.  Call it before reading the log store: in the
// other order, a write that completes in between would hide the entry from both.
func (w *Overlap) Entry(index uint64) *raft.Log {
	p := w.pending.Load()
	if p == nil || index-p.entries[0].Index >= uint64(len(p.entries)) { // a lower index wraps around
		return nil
	}
	return p.entries[index-p.entries[0].Index]
}

// Last returns the index of the last entry that is being written, or 0.
func (w *Overlap) Last() uint64 {
	if p := w.pending.Load(); p != nil {
		return p.entries[len(p.entries)-1].Index
	}
	return 0
}
