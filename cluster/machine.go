package cluster

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/segments"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/storage"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/waiters"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/notify"
)

// machine is the state machine as raft sees it.
type machine struct {
	state  *fsm.State
	events *segments.Files // nil for a directory that is only read
	stored error           // result of the latest write of events
	// fail stops the node.  changed is called with each new state.  Raft's goroutine calls both, so
	// they must be quick.  changed must not keep the view.
	fail    func(error)
	changed func(*fsm.View)

	waiters *waiters.List

	applying storage.Stopwatch // runs while an entry is applied

	stateBytes atomic.Int64 // uncompressed size of the state in the latest snapshot
	eventMark  atomic.Int64 // written() at the latest snapshot

	mu       sync.Mutex
	applied  uint64           // index of the last applied entry, including raft's internal ones
	progress notify.Broadcast // wakes when applied changes
	failed   error            // why nothing is applied any more
}

var _ raft.BatchingFSM = (*machine)(nil)

// applied is what the state machine answers to the goroutine that proposed an entry.
type applied struct {
	results []fsm.Result
	term    uint64
	err     error
}

func newMachine(fail func(error), changed func(*fsm.View)) *machine {
	state := fsm.New()
	return &machine{state: state, waiters: waiters.New(state), fail: fail, changed: changed}
}

// storeEvents makes the state machine write events to files before their state becomes visible.
func (m *machine) storeEvents(events *segments.Files) {
	m.events = events
	m.state.Store(func(writes []fsm.Write) {
		m.stored = events.Write(writes)
		if m.stored != nil {
			m.fail(m.stored) // before the state is visible, or a reader would take the events for lost
		}
	})
}

// written returns how many bytes of events were written since the node was opened, and eventBytes
// how many since the latest snapshot.
func (m *machine) written() int64 {
	if m.events == nil {
		return 0
	}
	return m.events.Written()
}
func (m *machine) eventBytes() int64 { return m.written() - m.eventMark.Load() }

// Apply implements raft.FSM.
func (m *machine) Apply(l *raft.Log) any { return m.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch implements raft.BatchingFSM.  After an entry that cannot be applied it applies nothing
// more, since a replica that skips an entry diverges.
func (m *machine) ApplyBatch(logs []*raft.Log) []any {
	m.mu.Lock()
	failed := m.failed
	m.mu.Unlock()
	answers := make([]any, len(logs))
	last := uint64(0)
	defer m.applying.End()
	for i, l := range logs {
		m.applying.End() // a long batch is no stall
		m.applying.Begin()
		a := applied{term: l.Term, err: failed}
		if failed == nil && l.Type == raft.LogCommand {
			a.results, a.err = m.state.Apply(l.Index, l.Data)
			if a.err == nil {
				a.err = m.stored
			}
			a.err = explainUnknown(a.err)
			failed = a.err
		}
		if failed == nil {
			last = l.Index
		}
		answers[i] = a
	}
	m.advance(last, failed)
	return answers
}

func (m *machine) advance(index uint64, failed error) {
	m.changed(m.state.Peek())
	m.mu.Lock()
	first := failed != nil && m.failed == nil
	m.failed = failed
	if index > 0 {
		m.applied = index
		m.progress.Wake()
	}
	m.mu.Unlock()
	if first {
		m.fail(failed)
	}
}

// index returns the index of the last entry in the state.
func (m *machine) index() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.applied
}

// wait returns when the state has the entry with that index.
func (m *machine) wait(ctx context.Context, index uint64) error {
	for {
		m.mu.Lock()
		if m.applied >= index {
			m.mu.Unlock()
			return nil
		}
		wake := m.progress.Channel()
		m.mu.Unlock()
		select {
		case <-wake:
		case <-ctx.Done():
			return fmt.Errorf("cluster: applied entry %d, waiting for %d: %w",
				m.index(), index, context.Cause(ctx))
		}
	}
}

// next returns the state as soon as it has a later revision than the given one.
func (m *machine) next(ctx context.Context, revision uint64) (*fsm.View, error) {
	for {
		// Read the index before the view, or the wait would miss an entry that is applied in between.
		applied := m.index()
		if v := m.state.View(); v.Revision() > revision {
			return v, nil
		}
		if err := m.wait(ctx, applied+1); err != nil {
			return nil, err
		}
	}
}

type snapshot struct {
	view  *fsm.View
	index uint64
	done  func(bytes int64) // gets the size of the state
}

// Snapshot implements raft.FSM in constant time.
func (m *machine) Snapshot() (raft.FSMSnapshot, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.failed != nil {
		return nil, m.failed
	}
	events := m.written()
	return &ownSnapshot{snapshot: snapshot{m.state.View(), m.applied, func(bytes int64) {
		m.stateBytes.Store(bytes)
		m.eventMark.Store(events)
	}}}, nil
}

// ownSnapshot is a snapshot that raft takes of this node's state.
type ownSnapshot struct {
	snapshot
	sink *storage.Sink // nil until Persist
}

// Persist implements raft.FSMSnapshot.
func (s *ownSnapshot) Persist(sink raft.SnapshotSink) error {
	if sink, ok := sink.(*storage.Sink); ok {
		sink.Own, s.sink = true, sink
	}
	return s.snapshot.Persist(sink)
}

// Release implements raft.FSMSnapshot.  Raft calls it when it has recorded the snapshot as its newest
// and has compacted the log, or has given up.
func (s *ownSnapshot) Release() {
	if s.sink != nil {
		s.sink.Release()
	}
}

// Persist writes the snapshot, and closes or cancels the sink.
func (s snapshot) Persist(sink raft.SnapshotSink) error {
	if err := s.write(sink); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

func (s snapshot) write(w io.Writer) error {
	bytes, err := storage.WriteState(w, s.view, s.index)
	if err != nil {
		return fmt.Errorf("cluster: write snapshot: %w", err)
	}
	s.done(bytes)
	return nil
}

// Restore implements raft.FSM.  After an error nothing is applied any more.
func (m *machine) Restore(r io.ReadCloser) error {
	index, err := m.restore(r)
	if err == nil && m.events != nil {
		m.eventMark.Store(m.events.Written())
		err = m.events.Compare(m.state.View())
	}
	if err != nil {
		m.mu.Lock()
		m.failed = err
		m.mu.Unlock()
		m.fail(err)
		return err
	}
	m.changed(m.state.View())
	m.mu.Lock()
	m.applied, m.failed = index, nil
	m.progress.Wake()
	m.mu.Unlock()
	return nil
}

func (m *machine) restore(r io.Reader) (index uint64, err error) {
	buffered := bufio.NewReader(r)
	// Readers rely on the state never going back.  Package raftext filters out older snapshots.
	if index, ok := storage.PeekIndex(buffered); ok && index < m.index() {
		return 0, fmt.Errorf("%w: snapshot up to entry %d, but entry %d is applied", ErrDiverged, index, m.index())
	}
	index, bytes, err := storage.ReadState(buffered, m.state)
	switch {
	case errors.Is(err, storage.ErrBadState):
		return 0, fmt.Errorf("%w: %w", ErrDamaged, err)
	case err != nil:
		return 0, fmt.Errorf("cluster: read snapshot: %w", err)
	}
	m.stateBytes.Store(bytes)
	return index, nil
}
