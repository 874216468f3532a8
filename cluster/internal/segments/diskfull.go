package segments

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// In disk-full mode, Write keeps new events in memory, as pending writes.  Settle then
// asks whether a quorum of the other nodes stores them.  If so, they are only listed as missing, to
// be fetched when there is room.  If not, this node's copy is needed, and goes to the disk after all.
//
// Raft's log has the pending writes, and Sync settles them before the log may lose them.  So the node
// never drops a copy that is needed for a quorum, and a crash loses none.

const (
	// maxPendingBytes bounds the memory for pending writes.  Beyond it they go to the disk.
	maxPendingBytes = 64 << 20
	// settlePause lets the writes of many entries share one request to the other nodes.
	settlePause = 20 * time.Millisecond
)

// pendingWrite is a write that is neither on the disk nor listed as missing.
type pendingWrite struct {
	fsm.Write
	number uint64 // counts the pending writes of this process, from 1
}

func (p *pendingWrite) id() ID { return ID{p.Topic, p.Segment} }

// Spare enters or leaves disk-full mode.  The state machine's goroutine calls it.
func (f *Files) Spare(spare bool) error {
	if f.diskFullMode.Load() == spare {
		return nil
	}
	f.writing.Lock()
	defer f.writing.Unlock()
	// Outside disk-full mode other nodes count on this node's copies, so the pending writes must be
	// performed before the mode changes.
	if err := f.endPending(f.lastPending, false); err != nil {
		return fmt.Errorf("segments: %w", err)
	}
	f.diskFullMode.Store(spare)
	wakeUp(f.Compared)
	return nil
}

// InDiskFullMode reports whether new events are kept off the disk.
func (f *Files) InDiskFullMode() bool { return f.diskFullMode.Load() }

// postpone makes a write pending.  The caller holds f.writing.
func (f *Files) postpone(w fsm.Write) error {
	w.Data = slices.Clone(w.Data) // the state machine reuses its buffer
	f.lastPending++
	f.pending = append(f.pending, pendingWrite{w, f.lastPending})
	f.pendingBytes += len(w.Data)
	wakeUp(f.postponed)
	if f.pendingBytes > maxPendingBytes {
		return f.endPending(f.lastPending, false)
	}
	return nil
}

// Settle resolves the pending writes: it performs them, or lists them as missing if a quorum stores
// them.  It may wait for the other nodes.
func (f *Files) Settle() error {
	if !f.diskFullMode.Load() {
		return nil
	}
	f.settling.Lock()
	defer f.settling.Unlock()
	f.writing.Lock()
	last, isEmpty := f.lastPending, len(f.pending) == 0
	f.writing.Unlock()
	if isEmpty {
		return nil
	}
	isElsewhere := f.StoredElsewhere()
	f.writing.Lock()
	defer f.writing.Unlock()
	if err := f.endPending(last, isElsewhere); err != nil {
		return fmt.Errorf("segments: %w", err)
	}
	return nil
}

// endPending lists the pending writes up to a number as missing if they are stored elsewhere, and
// otherwise performs them.  The caller holds f.writing.
func (f *Files) endPending(last uint64, isElsewhere bool) error {
	for len(f.pending) > 0 && f.pending[0].number <= last {
		p := &f.pending[0]
		if isElsewhere {
			f.miss(p.id(), Span{p.Offset, p.Offset + uint64(len(p.Data))})
		} else if err := f.write(p.id(), &p.Write); err != nil {
			return err // the write stays pending, so Sync fails and no snapshot compacts it away
		}
		f.pendingBytes -= len(p.Data)
		*p = pendingWrite{}
		f.pending = f.pending[1:]
	}
	return nil
}

// forgetPending drops the pending writes of files that were removed.  The caller holds f.writing.
func (f *Files) forgetPending(isRemoved func(ID) bool) {
	f.pending = slices.DeleteFunc(f.pending, func(p pendingWrite) bool {
		if !isRemoved(p.id()) {
			return false
		}
		f.pendingBytes -= len(p.Data)
		return true
	})
}

// KeepSettling settles pending writes as they come.  It returns an error of the disk, or nil when ctx
// has ended.
func (f *Files) KeepSettling(ctx context.Context) error {
	for {
		select {
		case <-f.postponed:
		case <-ctx.Done():
			return nil
		}
		if !deadline.Sleep(ctx, settlePause) {
			return nil
		}
		if err := f.Settle(); err != nil {
			return err
		}
	}
}

// Borrow reads missing events from another node without storing them, if this node is in disk-full
// mode.  It calls get with one node after the other until that succeeds, and reports whether it did.
//
// If every node lacks something, only a repair can combine their copies, and Borrow runs one.  It also
// does so on a node that has room.  The caller then reads its own files again.
func (r *Repairer) Borrow(ctx context.Context, topic string, id ID, get func(node string) error) (borrowed bool, err error) {
	if !r.Files.InDiskFullMode() {
		return false, r.Repair(ctx, topic, id)
	}
	var failed error
	for node := range r.sources(ctx) {
		err := get(node)
		if err == nil {
			return true, nil
		}
		if !errors.Is(err, ErrMissing) {
			failed = fmt.Errorf("segments: the disk of this node is full, and node %s does not send the events: %w", node, err)
		}
	}
	if failed == nil {
		return false, r.Repair(ctx, topic, id)
	}
	return false, errors.Join(failed, r.Files.Settle()) // the events may be pending here
}
