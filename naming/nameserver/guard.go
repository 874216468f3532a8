package nameserver

import (
	"context"
	"errors"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

// Guard enforces the ACL.  Package acl implements it, and documents the actions.
type Guard interface {
	// Check returns nil if the caller of ctx may perform an action on a name.  A star in the name
	// stands for any text.
	Check(ctx context.Context, action, name string) error
	// Allowed returns a filter of the names on which the caller may perform an action, for lists.
	// It fails, with an exception for the client, if the node does not know the ACL yet.
	Allowed(ctx context.Context, action string) (func(name string) bool, error)
	// Explain reports whether the caller may perform an action, and why.
	Explain(ctx context.Context, action, name string) (allowed bool, reason string)
	// CheckRules returns nil if the caller may install text as the cluster's ACL.
	CheckRules(ctx context.Context, text string) error
}

// The actions that a [Guard] is asked about.
const (
	lookupAction    = "lookup"
	registerAction  = "register"
	removeAction    = "remove"
	lockAction      = "lock"
	subscribeAction = "subscribe"
	adminAction     = "admin"
)

// openGuard allows everything.
type openGuard struct{}

func (openGuard) Check(context.Context, string, string) error { return nil }
func (openGuard) Allowed(context.Context, string) (func(string) bool, error) {
	return func(string) bool { return true }, nil
}
func (openGuard) Explain(context.Context, string, string) (bool, string) {
	return true, "this node has no rules"
}
func (openGuard) CheckRules(context.Context, string) error {
	return errors.New("this node has no rules")
}

// authorizer maps the name server's operations to the checks of a Guard.
type authorizer struct{ Guard }

// checkLookup returns nil if the caller may look up a name.  The nodes' own services are visible to
// all.
func (r authorizer) checkLookup(ctx context.Context, name string) error {
	if name == protocol.ObjectID || serviceTags[name] != "" {
		return nil
	}
	return r.Check(ctx, lookupAction, name)
}

// visibleNames returns a filter of the names that the caller may look up, or nil if it may see all.
func (r authorizer) visibleNames(ctx context.Context) (func(name string) bool, error) {
	allowed, err := r.Allowed(ctx, lookupAction)
	if err != nil || allowed("*") {
		return nil, err
	}
	return func(name string) bool { return name == protocol.ObjectID || allowed(name) }, nil
}

// checkLock returns nil if the caller may use a lock.  Whoever may join a group may also use the locks
// by which its members hand over.
func (r authorizer) checkLock(ctx context.Context, name string) error {
	if _, isMark := protocol.GroupOfActiveMark(name); isMark {
		if mayUse, err := r.usableLocks(ctx); err != nil || mayUse(name) {
			return err
		}
	}
	return r.Check(ctx, lockAction, name)
}

// usableLocks returns a filter of the locks that checkLock allows.
func (r authorizer) usableLocks(ctx context.Context) (func(name string) bool, error) {
	mayLock, err := r.Allowed(ctx, lockAction)
	if err != nil {
		return nil, err
	}
	mayRegister, err := r.Allowed(ctx, registerAction)
	if err != nil {
		return nil, err
	}
	return func(name string) bool {
		group, isMark := protocol.GroupOfActiveMark(name)
		return mayLock(name) || (isMark && mayRegister(group))
	}, nil
}

// checkLeases returns nil if the caller may use leases, which are only good for registering names
// and holding locks.  A [Guard] without the method CheckAny lets everybody use them.
func (r authorizer) checkLeases(ctx context.Context) error {
	if g, ok := r.Guard.(interface {
		CheckAny(ctx context.Context, first string, others ...string) error
	}); ok {
		return g.CheckAny(ctx, registerAction, lockAction)
	}
	return nil
}

// permit returns nil if the caller may run a command.
func (r authorizer) permit(ctx context.Context, c *fsm.Command) error {
	switch c.Kind {
	case fsm.KindRegister, fsm.KindSetTags:
		return r.permitRegister(ctx, c.Name, c.Tags)
	case fsm.KindRegisterAll:
		for i := range c.Registrations {
			if err := r.permitRegister(ctx, c.Registrations[i].Name, c.Registrations[i].Tags); err != nil {
				return err
			}
		}
	case fsm.KindJoin, fsm.KindJoinPrimary, fsm.KindLeave, fsm.KindReport, fsm.KindDrainMember, fsm.KindResumeMember:
		return r.Check(ctx, registerAction, c.Name)
	case fsm.KindLeaveDead:
		for i := range c.Verdicts {
			if err := r.Check(ctx, registerAction, c.Verdicts[i].Group); err != nil {
				return err
			}
		}
	case fsm.KindRemove:
		for _, name := range c.Names {
			if err := r.Check(ctx, removeAction, name); err != nil {
				return err
			}
		}
	case fsm.KindRemovePrefix:
		return r.Check(ctx, removeAction, c.Name+"*")
	case fsm.KindRemoveMatching: // the names are unknown until the leader has matched them
		return r.Check(ctx, removeAction, "*")
	case fsm.KindLock, fsm.KindUnlock, fsm.KindClaimLock, fsm.KindUnclaimLock:
		return r.checkLock(ctx, c.Name)
	case fsm.KindGrantLease:
		return r.checkLeases(ctx)
	case fsm.KindTransact:
		return r.permitTransaction(ctx, c)
	case fsm.KindPutDocument:
		return r.Check(ctx, adminAction, "")
	}
	return nil // permitChange has checked the commands that end leases
}

// permitRegister checks a name, and the groups that its tags join.
func (r authorizer) permitRegister(ctx context.Context, name string, tags []string) error {
	if err := r.Check(ctx, registerAction, name); err != nil {
		return err
	}
	for _, tag := range tags {
		if group, ok := fsm.GroupOfTag(tag); ok && group != name {
			if err := r.Check(ctx, registerAction, group); err != nil {
				return err
			}
		}
	}
	return nil
}

func (r authorizer) permitTransaction(ctx context.Context, c *fsm.Command) error {
	mayRegister, err := r.Allowed(ctx, registerAction)
	if err != nil {
		return err
	}
	for _, condition := range c.Conditions {
		action := lookupAction
		switch {
		case condition.Lock:
			action = lockAction
		case mayRegister(condition.Name): // a caller that may register the name could learn its revision anyway
			continue
		}
		if err := r.Check(ctx, action, condition.Name); err != nil {
			return err
		}
	}
	for i := range c.Steps {
		if err := r.permit(ctx, &c.Steps[i]); err != nil {
			return err
		}
	}
	return nil
}
