package cluster

import (
	"context"
	"time"

	"github.com/hashicorp/raft"
)

// deadVoters finds voters that have been dead for long and that a live node has replaced.
//
// A dead voter may be removed only when the number of voters is even: the rest then need one node
// less for a quorum, and tolerate as many failures as before.  So three nodes of which one is dead
// stay three.  When a new node is promoted they are four, and the dead one is removed.
type deadVoters struct {
	after time.Duration // zero or less keeps dead voters
	now   func() time.Time
	heard time.Time                   // when Hear was called last
	since map[raft.ServerID]time.Time // when the leader first missed each voter that does not answer
	told  map[raft.ServerID]time.Time // each voter's value in since at the latest call of IsNews
}

// newDeadVoters returns an empty tracker.  A voter may be removed once it has been dead for the
// duration after; zero or less disables removal.
func newDeadVoters(after time.Duration) *deadVoters {
	return &deadVoters{after: after, now: time.Now, told: map[raft.ServerID]time.Time{}}
}

// Due reports whether it is time to poll the voters again: twenty times within v.after, and at least
// every five seconds.  It is always false if removal is disabled.
func (v *deadVoters) Due() bool {
	return v.after > 0 && v.now().Sub(v.heard) >= min(v.after/20, 5*time.Second)
}

// Hear records which voters answered a poll.
func (v *deadVoters) Hear(voters []raft.Server, answers map[string]bool) {
	missing := map[raft.ServerID]time.Time{}
	for _, s := range voters {
		if answers[string(s.ID)] {
			continue
		}
		missing[s.ID] = v.now()
		if !v.since[s.ID].IsZero() {
			missing[s.ID] = v.since[s.ID]
		}
	}
	v.since, v.heard = missing, v.now()
}

// For returns for how long a voter has been dead.
func (v *deadVoters) For(id raft.ServerID) time.Duration { return v.now().Sub(v.since[id]) }

// IsNews returns true only once for each outage of a voter.
func (v *deadVoters) IsNews(id raft.ServerID) bool {
	before := v.told[id]
	v.told[id] = v.since[id]
	return !before.Equal(v.since[id])
}

// Replaced returns the voter to remove, if there is one.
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

// replaceDead polls the voters, and removes a dead one if a live node has replaced it.
func (t *term) replaceDead(d *deadVoters) error {
	if !d.Due() {
		return nil
	}
	// The timeout is short, so that an unreachable voter does not delay other membership changes.
	ctx, cancel := context.WithTimeout(t.ctx, t.opts.timing.election)
	defer cancel()
	answers := map[string]bool{t.id: true}
	for _, s := range t.members.statuses(ctx, t.otherVoters("")) {
		answers[s.ID] = true
	}
	var voters []raft.Server
	for _, s := range t.members.servers() {
		if s.Suffrage == raft.Voter {
			voters = append(voters, s)
		}
	}
	d.Hear(voters, answers)
	id, ok := d.Replaced(voters)
	if !ok {
		return nil
	}
	log := t.opts.Logger.With("member", id, "dead for", d.For(id).Round(time.Second), "voters", len(voters))
	if t.opts.ReplaceDeadDryRun {
		if d.IsNews(id) {
			log.Warn("cluster: dry run: would remove a dead node that has been replaced")
		}
		return nil
	}
	log.Warn("cluster: removing a dead node that has been replaced")
	return t.remove(t.ctx, string(id))
}
