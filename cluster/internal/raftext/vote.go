package raftext

import "github.com/hashicorp/raft"

// lastCandidate is raft's key for the address that has this node's last vote.
const lastCandidate = "LastVoteCand"

// hiddenCandidate is a stable store that tells raft that it has voted, but not for whom.  Raft then
// refuses every further request of that term, and [lastVote] answers the repeated ones.  The package
// comment says why the stored address cannot be trusted.
type hiddenCandidate struct{ raft.StableStore }

// Get implements [raft.StableStore].
func (s hiddenCandidate) Get(key []byte) ([]byte, error) {
	value, err := s.StableStore.Get(key)
	if string(key) == lastCandidate && value != nil {
		value = []byte("no address")
	}
	return value, err
}

// ballot identifies a request for a vote.
type ballot struct {
	term        uint64
	id, address string
}

func ballotOf(r *raft.RequestVoteRequest) ballot {
	return ballot{r.Term, string(r.ID), string(r.Addr)}
}

// lastVote remembers the last request that raft has granted in this process.
type lastVote struct{ granted *ballot }

// settle records a vote that raft has granted, or grants it again to a candidate that repeats its
// request because the reply was lost.
func (v *lastVote) settle(b ballot, reply *raft.RequestVoteResponse) {
	if reply.Granted {
		v.granted = &b
		return
	}
	isRepeated := v.granted != nil && *v.granted == b
	reply.Granted = isRepeated && reply.Term == b.term
}
