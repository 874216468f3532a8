package cluster

import (
	"time"

	"github.com/hashicorp/raft"
)

// deadVoters finds those that have been dead for long, once a live node has taken their place.
//
// One may leave only when the number of voters is even: without one of them, the others need one
// node less for a majority, and can lose as many as before.  So three nodes of which one is dead
// stay three.  When a new node gets its vote they are four, and the dead one leaves.
type deadVoters struct {
	after time.Duration // zero or less keeps dead voters
	now   func() time.Time
	heard time.Time                   // when Hear was called last
	since map[raft.ServerID]time.Time // when the leader first missed each voter that does not answer
	told  map[raft.ServerID]time.Time // since, as of the latest call of IsNews for a voter
}

// newDeadVoters returns Voters of whom none is known to be dead.  They leave when they have been dead for the
// time after; zero or less keeps them.
func newDeadVoters(after time.Duration) *deadVoters {
	return &deadVoters{after: after, now: time.Now, told: map[raft.ServerID]time.Time{}}
}

// Due reports whether it is time to ask the voters again: twenty times within the time after which
// they leave, and at least every five seconds.  That is never if they stay.
func (v *deadVoters) Due() bool {
	return v.after > 0 && v.now().Sub(v.heard) >= min(v.after/20, 5*time.Second)
}

// Hear learns which voters answer.
func (v *deadVoters) Hear(voters []raft.Server, answers map[string]bool) {
	missing := map[raft.ServerID]time.Time{}
	for _, s := range voters {
		if answers[string(s.ID)] {
			continue
		}
		if missing[s.ID] = v.now(); !v.since[s.ID].IsZero() {
			missing[s.ID] = v.since[s.ID]
		}
	}
	v.since, v.heard = missing, v.now()
}

// For returns for how long a voter has been dead.
func (v *deadVoters) For(id raft.ServerID) time.Duration { return v.now().Sub(v.since[id]) }

// IsNews reports whether this is the first such call for a voter since it was missed.
func (v *deadVoters) IsNews(id raft.ServerID) bool {
	before := v.told[id]
	v.told[id] = v.since[id]
	return !before.Equal(v.since[id])
}

// Replaced returns the voter that is to leave, if there is one.
func (v *deadVoters) Replaced(voters []raft.Server) (id raft.ServerID, ok bool) {
	live := len(voters) - len(v.since)
	if v.after <= 0 || len(voters)%2 == 1 || live <= len(voters)/2 {
		return "", false
	}
	for _, s := range voters {
		since, dead := v.since[s.ID]
		if dead && v.now().Sub(since) >= v.after && (id == "" || since.Before(v.since[id])) {
			id = s.ID
		}
	}
	return id, id != ""
}
