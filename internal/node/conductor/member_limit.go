package conductor

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// roomTimeout is how long a server waits to join a full object.  A crashed server is often replaced
// before a health check has found it dead.
const roomTimeout = 4 * time.Second

// makeRoomFor returns once a server can join an object without exceeding maxMembers.
//
// A crashed server stays a member until its lease expires, and each new leader extends that lease.
// Servers that crash repeatedly would thus lock out their own replacements.  So dead members give
// up their places.  One that was only slow or cut off notices that, and asks to join again.
func (s *Service) makeRoomFor(ctx context.Context, object string, uri python.URI) error {
	giveUp := time.Now().Add(roomTimeout)
	for {
		g, _ := s.cluster.LocalView().Group(object)
		isMember := slices.ContainsFunc(g.Members, func(m fsm.Member) bool { return isURI(m.URI, uri) })
		if isMember || len(g.Members) < maxMembers {
			return nil
		}
		if time.Now().After(giveUp) {
			return python.ValueError.New("%s has %d members already, which is the limit", object, maxMembers)
		}
		if err := s.removeLongestDead(ctx, &g); err != nil {
			return err
		}
		if !deadline.Sleep(ctx, pollInterval) {
			return context.Cause(ctx)
		}
	}
}

// removeLongestDead removes the member that is least likely to recover, if the group has a dead one.
func (s *Service) removeLongestDead(ctx context.Context, g *fsm.Group) error {
	dead := slices.DeleteFunc(slices.Clone(g.Members), func(m fsm.Member) bool { return !m.IsDead() })
	if len(dead) == 0 {
		return nil
	}
	m := slices.MinFunc(dead, func(a, b fsm.Member) int { return cmp.Compare(a.Since, b.Since) })
	_, err := s.cluster.Apply(ctx, fsm.Command{
		Kind:     fsm.KindLeaveDead,
		Verdicts: []fsm.Verdict{{Group: g.Name, Member: m.ID, Joined: m.Joined, Health: fsm.Suspect}},
		Actor:    "replicator",
		Reason:   "the member was dead, and a new server needed its place",
	})
	return err
}
