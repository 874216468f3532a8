package storage

import (
	"encoding/binary"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

// Raft's keys for its last vote.
//
// Stored data: release 0.2 kept both parts under joinedVote instead: 8 bytes of term, big endian, and
// the candidate.
const (
	voteTerm      = "LastVoteTerm"
	voteCandidate = "LastVoteCand"
	joinedVote    = "LastVote"
)

// migrateVote moves a joined vote to raft's own keys.  Without that the node would forget the vote,
// and could cast a second one in the same term.
//
// The joined vote is cleared last, so a crash only repeats the migration.  It must be cleared, or the
// next start would replace the votes that were cast since.
func (s *Log) migrateVote() error {
	vote, err := s.Get([]byte(joinedVote))
	if err != nil && err != raftboltdb.ErrKeyNotFound {
		return err
	}
	if len(vote) < 8 {
		return nil
	}
	if err := s.SetUint64([]byte(voteTerm), binary.BigEndian.Uint64(vote)); err != nil {
		return err
	}
	if err := s.Set([]byte(voteCandidate), vote[8:]); err != nil {
		return err
	}
	return s.Set([]byte(joinedVote), nil)
}
