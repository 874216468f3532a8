package cluster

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

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/journal"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/overlap"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/pipeline"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/seal"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/stopwatch"
)

// logStore keeps raft's log and its few other values in either kind of store.  A damaged
// or full disk stops the node, and not the process.
type logStore struct {
	path string
	kind LogStore
	bolt raftStore
	// fail stops the node; it is nil until raft runs.
	fail    atomic.Pointer[func(error)]
	written func(took time.Duration, entries, bytes int, err error) // may be nil
	// broken is set by a panic inside bbolt, which may still hold its locks.
	broken atomic.Bool

	// configuration is the last one in the log after the snapshot, or empty.  verify sets it.
	configuration raft.Configuration

	// overlaps reports whether entries may be written in the background now; nil means never.  Only
	// the write-ahead log asks it.
	overlaps   func() bool
	background overlap.Writer
	end        pipeline.End

	writing stopwatch.Watch // runs while entries are written
	meter   journal.Meter
}

// raftStore is what raft needs of a disk.  It is a *boltLog or a *journal.Log, except in tests.
type raftStore interface {
	raft.LogStore
	raft.StableStore
	Close() error
}

var (
	_ raft.LogStore    = (*logStore)(nil)
	_ raft.StableStore = (*logStore)(nil)
)

// guard runs f.  Panics of bbolt, faults of reading its mapping, and damage of the journal become
// [ErrDamaged].
func (s *logStore) guard(op string, f func() error) (err error) {
	if s.broken.Load() {
		return damaged(s.path, op+" after an earlier fault")
	}
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if r := recover(); r != nil {
			s.broken.Store(true)
			err = damaged(s.path, fmt.Sprintf("%s: %v", op, r))
		}
	}()
	if err = f(); errors.Is(err, journal.ErrDamaged) {
		return damaged(s.path, err.Error())
	}
	return err
}

// check stops the node if err is not nil.
func (s *logStore) check(op string, err error) error {
	if err == nil {
		return nil
	}
	if fail := s.fail.Load(); fail != nil {
		(*fail)(fmt.Errorf("cluster: %s: %s: %w", s.path, op, err))
	}
	return err
}

// must is check for errors that raft answers with a panic.  It ends raft's goroutine, so that the
// process lives and the node can say why it stops.  The deferred functions of raft run, and that is
// all that raft needs to be shut down.
func (s *logStore) must(op string, err error) error {
	if s.check(op, err) != nil && s.fail.Load() != nil {
		runtime.Goexit()
	}
	return err
}

func (s *logStore) FirstIndex() (i uint64, err error) {
	err = s.guard("first index", func() (err error) { i, err = s.bolt.FirstIndex(); return err })
	return i, s.check("first index", err)
}

func (s *logStore) LastIndex() (i uint64, err error) {
	pending := s.background.Last()
	err = s.guard("last index", func() (err error) { i, err = s.bolt.LastIndex(); return err })
	return max(i, pending), s.check("last index", err)
}

func (s *logStore) GetLog(index uint64, l *raft.Log) error {
	if pending := s.background.Entry(index); pending != nil {
		*l = *pending
		return nil
	}
	err := s.guard("read", func() error { return s.bolt.GetLog(index, l) })
	if err == raft.ErrLogNotFound {
		return err // an answer, not a fault
	}
	// Damage is found before the entry goes anywhere.
	if errors.Is(err, seal.ErrBroken) {
		err = damaged(s.path, fmt.Sprintf("entry %d", index))
	}
	return s.must("read", err)
}

func (s *logStore) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs returns when the entries are durable.  Only with the write-ahead log may it return
// earlier on a leader, see package overlap.  Even then it waits for a configuration entry, which may
// leave the leader as the only voter.
func (s *logStore) StoreLogs(logs []*raft.Log) error {
	if len(logs) > 0 {
		defer s.end.Set(logs[len(logs)-1].Index)
	}
	if s.kind == LogStoreWAL && len(logs) > 0 && logs[0].Type != raft.LogConfiguration && s.overlaps != nil && s.overlaps() {
		return s.background.Begin(logs, s.write)
	}
	if err := s.background.Wait(); err != nil {
		return err
	}
	return s.write(logs)
}

func (s *logStore) write(logs []*raft.Log) error {
	start := time.Now()
	s.writing.Begin()
	err := s.guard("write", func() error { return s.bolt.StoreLogs(logs) })
	s.writing.End()
	if err == nil {
		for _, l := range logs {
			s.meter.Add(l.Index, len(l.Data))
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

func (s *logStore) DeleteRange(low, high uint64) error {
	if err := s.background.Await(high, nil); err != nil {
		return err
	}
	s.meter.Forget(low, high)
	return s.check("delete", s.guard("delete", func() error { return s.bolt.DeleteRange(low, high) }))
}

func (s *logStore) Set(key, value []byte) error {
	return s.must("write", s.guard("write", func() error { return s.bolt.Set(key, value) }))
}

func (s *logStore) SetUint64(key []byte, value uint64) error {
	return s.must("write", s.guard("write", func() error { return s.bolt.SetUint64(key, value) }))
}

func (s *logStore) Get(key []byte) (value []byte, err error) {
	err = s.guard("read", func() (err error) { value, err = s.bolt.Get(key); return err })
	return value, s.found(err)
}

func (s *logStore) GetUint64(key []byte) (value uint64, err error) {
	err = s.guard("read", func() (err error) { value, err = s.bolt.GetUint64(key); return err })
	return value, s.found(err)
}

func (s *logStore) found(err error) error {
	if err == raftboltdb.ErrKeyNotFound {
		return err
	}
	return s.must("read", err)
}

// Close closes the file.  If bbolt has panicked it may hold its own locks, and then the file stays
// open until the process ends.
func (s *logStore) Close() error {
	_ = s.background.Wait() // its error has stopped the node
	if s.bolt == nil || s.broken.Load() {
		return nil
	}
	return s.guard("close", s.bolt.Close)
}

// verifyValues reads raft's term and vote.
func (s *logStore) verifyValues() error {
	for _, key := range seal.Values {
		if _, err := s.Get([]byte(key)); errors.Is(err, seal.ErrBroken) {
			return damaged(s.path, fmt.Sprintf("%s: %v", key, err))
		}
	}
	return nil
}

// verify reads raft's values and the whole log, and keeps the last configuration in it.  The log
// must begin where the snapshot ends, or before, and have no gap after that.
func (s *logStore) verify(snapshotIndex uint64) error {
	if err := s.verifyValues(); err != nil {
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
			return damaged(s.path, fmt.Sprintf("entry %d: %v", i, err))
		case i > snapshotIndex && l.Term < term:
			return damaged(s.path, fmt.Sprintf("entry %d: term %d after %d", i, l.Term, term))
		}
		if i >= snapshotIndex {
			term = l.Term
		}
		s.meter.Add(i, len(l.Data))
		if i > snapshotIndex && l.Type == raft.LogConfiguration {
			configuration = l.Data
		}
	}
	if configuration != nil {
		// Raft panics if it cannot decode one.
		err := s.guard("configuration", func() error {
			s.configuration = raft.DecodeConfiguration(configuration)
			return nil
		})
		if err != nil {
			return err
		}
	}
	if last > snapshotIndex && first > snapshotIndex+1 {
		return damaged(s.path, fmt.Sprintf("begins with entry %d, the newest snapshot ends with %d",
			first, snapshotIndex))
	}
	return nil
}

// repair deletes the log if it contradicts the newest snapshot.  That happens to a node whose own
// log was longer and different when its leader sent the snapshot: raft keeps that log
// (hashicorp/raft issue 697).
//
// If the log has the entry at the snapshot's end, that entry tells.  Else the first one above it
// does.  Terms never fall along a log, so an entry with a lower term than the snapshot's was never
// committed.  A log that ends before the snapshot does was left by a crash (see
// snapshotSink.close), and nothing in it is known to be right.  In all cases the snapshot has all
// entries that count.
func (s *logStore) repair(snapshot snapshotEnd) (deleted bool, err error) {
	index, term := snapshot.index, snapshot.term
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
			differs = l.Term < term || i == index && l.Term != term
		}
	}
	if !differs {
		return false, nil
	}
	return true, s.DeleteRange(0, math.MaxUint64)
}
