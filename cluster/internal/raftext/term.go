package raftext

import (
	"math"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/chanlock"
)

// currentTerm is raft's key for its term.
const currentTerm = "CurrentTerm"

// TermGuard is raft's stable store with a lock around changes of the term.  Raft stores a term before
// it uses it, so the store sees every change first.
type TermGuard struct {
	raft.StableStore

	changing chanlock.Mutex // held while current changes, and by During
	current  atomic.Uint64  // raft's term
}

// newTermGuard wraps the stable store on disk.
func newTermGuard(disk raft.StableStore) *TermGuard {
	s := &TermGuard{StableStore: disk}
	current, err := disk.GetUint64([]byte(currentTerm))
	if err != nil { // no term is stored yet, or raft will hit the same error
		current = math.MaxUint64
	}
	s.current.Store(current)
	return s
}

// During runs f if term is the current one, and keeps it current until f returns.  It reports
// whether it ran f.
func (s *TermGuard) During(term uint64, f func()) bool {
	s.changing.Lock()
	defer s.changing.Unlock()
	if term != s.current.Load() {
		return false
	}
	f()
	return true
}

// SetUint64 implements [raft.StableStore].
func (s *TermGuard) SetUint64(key []byte, value uint64) error {
	if string(key) != currentTerm {
		return s.StableStore.SetUint64(key, value)
	}
	if value == s.current.Load() {
		return nil // During's f may set it again, and must not wait for the lock
	}
	s.changing.Lock()
	defer s.changing.Unlock()
	if err := s.StableStore.SetUint64(key, value); err != nil {
		return err
	}
	s.current.Store(value)
	return nil
}
