package nameserver

import (
	"context"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// The effect of some calls depends on the current state of the name.  The node plans them on a
// view, and commits the plan as a transaction that requires the names to be unchanged (optimistic
// concurrency control).  So the state machine needs no new rules, and nodes of different versions
// apply the log identically.

// isStock reports whether an admitted command comes from a stock Pyro program, which sends no
// idempotency key.
func isStock(c *fsm.Command) bool { return c.Session == "" }

// withOrigin returns c with the actor and reason of an admitted command.
func withOrigin(admitted *fsm.Command, c fsm.Command) fsm.Command {
	c.Actor, c.Reason = admitted.Actor, admitted.Reason
	return c
}

// unchanged returns the condition that a name is as in v.
func unchanged(v *fsm.View, name string) fsm.Condition {
	return fsm.Condition{Name: name, Revision: revisionOf(v, name)}
}

// commitIf commits a transaction that was planned on v.  It returns false if the plan is outdated.
// A cluster of format 0 has no transactions, and gets the steps one by one.
func (s *Server) commitIf(ctx context.Context, v *fsm.View, c fsm.Command) (done bool, err error) {
	if v.Format() > 0 && len(c.Steps) > 0 {
		r, err := s.commit(ctx, c)
		if r.Code == fsm.LeaseEnded { // the name ended with its lease, so the plan is outdated
			return false, nil
		}
		return r.Code == fsm.OK, err
	}
	for _, step := range c.Steps {
		if _, err := s.commit(ctx, withOrigin(&c, step)); err != nil {
			return false, err
		}
	}
	return true, nil
}

// revisionOf returns the revision of the last change of a name, for conditions, or 0 if it is not
// stored.
func revisionOf(v *fsm.View, name string) uint64 {
	if e, ok := v.Entry(name); ok {
		return e.Modified
	}
	g, _ := v.Group(name)
	return g.Version
}
