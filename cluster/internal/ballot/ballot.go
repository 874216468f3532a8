// Package ballot keeps a node's term and vote on disk.  It makes elections wait less for disks, and
// a term never falls.
package ballot

import (
	"encoding/binary"
	"math"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// Raft's names for the term and the two parts of its last vote, and ours for both parts together.
const (
	currentTerm   = "CurrentTerm"
	voteTerm      = "LastVoteTerm"
	voteCandidate = "LastVoteCand"
	wholeVote     = "LastVote"
)

// Store writes a vote to the disk at once.  Raft writes first the term, then the candidate, and an
// election waits for both writes of the candidate and then for both of a voter.
//
// A crash between the two leaves the vote before.  That is right: raft tells nobody of a vote until
// both were written.
type Store struct {
	raft.StableStore        // the disk
	term             uint64 // of the vote whose candidate comes next

	changing sync.RWMutex  // held while current changes, and by those who want that it stays
	current  atomic.Uint64 // raft's term

	writing sync.Mutex // held while a term is written; guards next
	next    uint64     // one more than the highest term that this Store has put on the disk
}

// New returns a store of what is on the disk.
func New(disk raft.StableStore) *Store {
	s := &Store{StableStore: disk}
	current, err := disk.GetUint64([]byte(currentTerm))
	if err != nil { // there is none yet, or raft finds the error as well
		current = math.MaxUint64
	}
	s.current.Store(current)
	return s
}

// During runs f if the term is the present one, and keeps it so until f returns.  It reports
// whether it has run f.
func (s *Store) During(term uint64, f func()) bool {
	s.changing.RLock()
	defer s.changing.RUnlock()
	if term != s.current.Load() {
		return false
	}
	f()
	return true
}

func (s *Store) setCurrent(term uint64) error {
	if term == s.current.Load() {
		return nil // f of During may set it again
	}
	s.changing.Lock()
	defer s.changing.Unlock()
	if err := s.Reserve(term); err != nil {
		return err
	}
	s.current.Store(term)
	return nil
}

// Reserve puts a term on the disk before raft gets to it, so that an election need not wait for
// that write.  The term is at least raft's present one.
//
// That is safe, since a node may move to a later term at any time.  If the election does not come,
// the node begins in that term after its next start, which may cost the cluster one election.
func (s *Store) Reserve(term uint64) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	if term < s.next {
		return nil
	}
	if err := s.StableStore.SetUint64([]byte(currentTerm), term); err != nil {
		return err
	}
	s.next = term + 1
	return nil
}

// SetUint64 implements raft.StableStore.
func (s *Store) SetUint64(key []byte, value uint64) error {
	switch string(key) {
	case voteTerm:
		s.term = value
		return nil
	case currentTerm:
		return s.setCurrent(value)
	}
	return s.StableStore.SetUint64(key, value)
}

// Set implements raft.StableStore.
func (s *Store) Set(key, value []byte) error {
	if string(key) == voteCandidate {
		return s.StableStore.Set([]byte(wholeVote), append(binary.BigEndian.AppendUint64(nil, s.term), value...))
	}
	return s.StableStore.Set(key, value)
}

// GetUint64 implements raft.StableStore.
func (s *Store) GetUint64(key []byte) (uint64, error) {
	if string(key) == voteTerm {
		if vote, err := s.StableStore.Get([]byte(wholeVote)); err == nil && len(vote) >= 8 {
			return binary.BigEndian.Uint64(vote), nil
		}
	}
	return s.StableStore.GetUint64(key) // earlier versions kept the parts
}

// Get implements raft.StableStore.
func (s *Store) Get(key []byte) ([]byte, error) {
	if string(key) == voteCandidate {
		if vote, err := s.StableStore.Get([]byte(wholeVote)); err == nil && len(vote) >= 8 {
			return vote[8:], nil
		}
	}
	return s.StableStore.Get(key)
}
