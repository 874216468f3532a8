package storage

import (
	"errors"
	"fmt"
	"math"
	"runtime"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/wal"
)

// Log is raft's log store and stable store, of either [Kind].  A damaged or full disk stops the
// node, not the process.
type Log struct {
	Path    string
	Kind    Kind
	backend Backend
	// fail stops the node; it is nil until raft runs.
	fail    atomic.Pointer[func(error)]
	written func(took time.Duration, entries, bytes int, err error) // may be nil
	// broken is set by a panic inside bbolt, which may still hold its locks.
	broken atomic.Bool

	// Configuration is raft's last configuration in the log after the snapshot, or empty.  Verify
	// sets it.
	Configuration raft.Configuration

	// Overlaps reports whether entries may be written in the background now; nil means never.
	Overlaps   func() bool
	Background Overlap
	// Stored, if not nil, is called with the last index whenever StoreLogs returns.
	Stored func(index uint64)

	Writing Stopwatch // runs while entries, the term or the vote are written
	Meter   Meter
}

var (
	_ raft.LogStore    = (*Log)(nil)
	_ raft.StableStore = (*Log)(nil)
)

// OnFailure sets the function that stops the node after an error of the disk.  Call it once raft runs.
func (s *Log) OnFailure(fail func(error)) { s.fail.Store(&fail) }

// guard runs f.  Panics of bbolt, faults of reading its mapping, and damage of the journal become
// [ErrDamaged].
func (s *Log) guard(op string, f func() error) (err error) {
	if s.broken.Load() {
		return Damaged(s.Path, op+" after an earlier fault")
	}
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if r := recover(); r != nil {
			s.broken.Store(true)
			err = Damaged(s.Path, fmt.Sprintf("%s: %v", op, r))
		}
	}()
	if err = f(); errors.Is(err, wal.ErrDamaged) {
		return Damaged(s.Path, err.Error())
	}
	return err
}

// check stops the node if err is not nil.
func (s *Log) check(op string, err error) error {
	if err == nil {
		return nil
	}
	if fail := s.fail.Load(); fail != nil {
		(*fail)(fmt.Errorf("cluster: %s: %s: %w", s.Path, op, err))
	}
	return err
}

// must is like check, for errors on which raft would panic.  It ends raft's goroutine instead, so
// that the process survives and the node can report why it stops.  Raft's deferred functions run,
// which is all that it needs to shut down.
func (s *Log) must(op string, err error) error {
	if s.check(op, err) != nil && s.fail.Load() != nil {
		runtime.Goexit()
	}
	return err
}

func (s *Log) FirstIndex() (i uint64, err error) {
	err = s.guard("first index", func() (err error) { i, err = s.backend.FirstIndex(); return err })
	return i, s.check("first index", err)
}

func (s *Log) LastIndex() (i uint64, err error) {
	pending := s.Background.Last()
	err = s.guard("last index", func() (err error) { i, err = s.backend.LastIndex(); return err })
	return max(i, pending), s.check("last index", err)
}

func (s *Log) GetLog(index uint64, l *raft.Log) error {
	if pending := s.Background.Entry(index); pending != nil {
		*l = *pending
		return nil
	}
	err := s.guard("read", func() error { return s.backend.GetLog(index, l) })
	if err == raft.ErrLogNotFound {
		return err // a normal result, not a disk fault
	}
	// A damaged entry stops the node before it can be applied or replicated.
	if errors.Is(err, errChecksum) {
		err = Damaged(s.Path, fmt.Sprintf("entry %d", index))
	}
	return s.must("read", err)
}

func (s *Log) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs returns when the entries are durable.  On a leader it may return earlier, see [Overlap].
// Even there it waits for a configuration entry, which may leave the leader as the only voter.
func (s *Log) StoreLogs(logs []*raft.Log) error {
	if len(logs) > 0 && s.Stored != nil {
		defer s.Stored(logs[len(logs)-1].Index)
	}
	mayOverlap := len(logs) > 0 && logs[0].Type != raft.LogConfiguration
	if mayOverlap && s.Overlaps != nil && s.Overlaps() {
		return s.Background.Begin(logs, s.write)
	}
	if err := s.Background.Wait(); err != nil {
		return err
	}
	return s.write(logs)
}

func (s *Log) write(logs []*raft.Log) error {
	start := time.Now()
	s.Writing.Begin()
	err := s.guard("write", func() error { return s.backend.StoreLogs(logs) })
	s.Writing.End()
	if err == nil {
		for _, l := range logs {
			s.Meter.Add(l.Index, len(l.Data))
		}
	}
	if s.written != nil {
		bytes := 0
		for _, l := range logs {
			bytes += len(l.Data)
		}
		s.written(time.Since(start), len(logs), bytes, err)
	}
	return s.check("write", err)
}

func (s *Log) DeleteRange(low, high uint64) error {
	if err := s.Background.Await(high, nil); err != nil {
		return err
	}
	s.Meter.Forget(low, high)
	return s.check("delete", s.guard("delete", func() error { return s.backend.DeleteRange(low, high) }))
}

func (s *Log) Set(key, value []byte) error {
	return s.writeValue(func() error { return s.backend.Set(key, value) })
}

func (s *Log) SetUint64(key []byte, value uint64) error {
	return s.writeValue(func() error { return s.backend.SetUint64(key, value) })
}

// writeValue stores the term or the vote.  Another goroutine may be writing entries meanwhile.
func (s *Log) writeValue(write func() error) error {
	s.Writing.side.begin()
	defer s.Writing.side.end()
	return s.must("write", s.guard("write", write))
}

func (s *Log) Get(key []byte) (value []byte, err error) {
	err = s.guard("read", func() (err error) { value, err = s.backend.Get(key); return err })
	return value, s.found(err)
}

func (s *Log) GetUint64(key []byte) (value uint64, err error) {
	err = s.guard("read", func() (err error) { value, err = s.backend.GetUint64(key); return err })
	return value, s.found(err)
}

func (s *Log) found(err error) error {
	if err == raftboltdb.ErrKeyNotFound {
		return err
	}
	return s.must("read", err)
}

// Close closes the file.  If bbolt has panicked it may hold its own locks, and then the file stays
// open until the process ends.
func (s *Log) Close() error {
	_ = s.Background.Wait() // a failed write has already stopped the node
	if s.backend == nil || s.broken.Load() {
		return nil
	}
	return s.guard("close", s.backend.Close)
}

// VerifyValues reads raft's term and vote.
func (s *Log) VerifyValues() error {
	for _, key := range stableKeys {
		if _, err := s.Get([]byte(key)); errors.Is(err, errChecksum) {
			return Damaged(s.Path, fmt.Sprintf("%s: %v", key, err))
		}
	}
	return nil
}

// Verify reads raft's values and the whole log, and keeps the last configuration in it.  The log
// must begin where the snapshot ends, or before, and have no gap after that.
func (s *Log) Verify(snapshotIndex uint64) error {
	if err := s.VerifyValues(); err != nil {
		return err
	}
	first, err := s.FirstIndex()
	if err != nil {
		return err
	}
	last, err := s.LastIndex()
	if err != nil {
		return err
	}
	var term uint64
	var configuration []byte
	for i := first; last > 0 && i <= last; i++ {
		var l raft.Log
		err := s.GetLog(i, &l)
		switch {
		case err == raft.ErrLogNotFound && i <= snapshotIndex:
			continue // left over from before a snapshot of the leader was installed
		case err != nil:
			return Damaged(s.Path, fmt.Sprintf("entry %d: %v", i, err))
		case i > snapshotIndex && l.Term < term:
			return Damaged(s.Path, fmt.Sprintf("entry %d: term %d after %d", i, l.Term, term))
		}
		if i >= snapshotIndex {
			term = l.Term
		}
		s.Meter.Add(i, len(l.Data))
		if i > snapshotIndex && l.Type == raft.LogConfiguration {
			configuration = l.Data
		}
	}
	if configuration != nil {
		// Raft panics if it cannot decode a configuration.
		err := s.guard("configuration", func() error {
			s.Configuration = raft.DecodeConfiguration(configuration)
			return nil
		})
		if err != nil {
			return err
		}
	}
	if last > snapshotIndex && first > snapshotIndex+1 {
		return Damaged(s.Path, fmt.Sprintf("begins with entry %d, the newest snapshot ends with %d",
			first, snapshotIndex))
	}
	return nil
}

// Repair deletes the log if it contradicts the newest snapshot.  That happens to a node whose log
// was longer and divergent when its leader sent the snapshot: raft keeps that log (hashicorp/raft
// issue 697).
//
// If the log has the snapshot's last entry, its term decides.  Otherwise the next entry does: terms
// never decrease along a log, so an entry with a lower term than the snapshot's was never
// committed.  A log that ends before the snapshot was left by a crash (see Sink.close), and nothing
// in it is known to be right.  In all cases the snapshot has every entry that counts.
func (s *Log) Repair(snapshot Position) (deleted bool, err error) {
	index, term := snapshot.Index, snapshot.Term
	if index == 0 {
		return false, nil
	}
	last, err := s.LastIndex()
	if err != nil || last == 0 {
		return false, err
	}
	differs := last < index
	for i := index; i <= min(last, index+1) && !differs; i++ {
		var l raft.Log
		switch err := s.GetLog(i, &l); {
		case err == raft.ErrLogNotFound:
		case err != nil:
			return false, err
		default:
			differs = l.Term < term || (i == index && l.Term != term)
		}
	}
	if !differs {
		return false, nil
	}
	return true, s.DeleteRange(0, math.MaxUint64)
}
