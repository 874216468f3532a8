package cluster

import (
	"context"
	"time"

	"github.com/hashicorp/raft"
)

// replaceDead asks the voters how they are, and removes one that was replaced.
func (t *term) replaceDead(d *deadVoters) error {
	if !d.Due() {
		return nil
	}
	// Not longer: a voter whose machine is lost must not keep the others from what they need.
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
			log.Warn("cluster: dry run: a node that has been dead for long would be removed: a live one has taken its place")
		}
		return nil
	}
	log.Warn("cluster: a node that has been dead for long is removed: a live one has taken its place")
	return t.remove(t.ctx, string(id))
}
