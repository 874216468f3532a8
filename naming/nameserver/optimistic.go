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

// commitIf commits a transaction that was planned on a view.  It returns false if the plan is outdated.
func (s *Server) commitIf(ctx context.Context, c fsm.Command) (done bool, err error) {
	if len(c.Steps) == 0 {
		return true, nil
	}
	r, err := s.commit(ctx, c)
	if r.Code == fsm.LeaseEnded { // the name ended with its lease, so the plan is outdated
		return false, nil
	}
	return r.Code == fsm.OK, err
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
