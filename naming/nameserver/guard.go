package nameserver

import (
	"context"
	"errors"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

// Guard says who may do what.  Package acl has one, and explains the actions.
type Guard interface {
	// Check returns nil if the caller of ctx may do something to a name.  A star in the name stands
	// for any text.
	Check(ctx context.Context, action, name string) error
	// Allowed returns to which names the caller of ctx may do something, for lists that leave out
	// the others. The error is for the caller: it is not known yet who may do what.
	Allowed(ctx context.Context, action string) (func(name string) bool, error)
	// Explain says whether the caller may do something, and why.
	Explain(ctx context.Context, action, name string) (allowed bool, reason string)
	// CheckRules returns nil if the caller may make the text the rules of the cluster.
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

// authorizer asks a guard about what callers want from the name server.
type authorizer struct{ Guard }

// checkLookup returns nil if the caller may know about a name.  Everybody may know about the
// services of the nodes.
func (r authorizer) checkLookup(ctx context.Context, name string) error {
	if name == protocol.ObjectID || serviceTags[name] != "" {
		return nil
	}
	return r.Check(ctx, lookupAction, name)
}

// visibleNames returns which names the caller may know about; nil means all.
func (r authorizer) visibleNames(ctx context.Context) (func(name string) bool, error) {
	allowed, err := r.Allowed(ctx, lookupAction)
	if err != nil || allowed("*") {
		return nil, err
	}
	return func(name string) bool { return name == protocol.ObjectID || allowed(name) }, nil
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
	case fsm.KindJoin, fsm.KindJoinPrimary, fsm.KindLeave:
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
	case fsm.KindRemoveMatching: // nobody knows the names before the leader has found them
		return r.Check(ctx, removeAction, "*")
	case fsm.KindLock, fsm.KindUnlock:
		return r.Check(ctx, lockAction, c.Name)
	case fsm.KindGrantLease:
		return r.checkLeases(ctx)
	case fsm.KindTransact:
		return r.permitTransaction(ctx, c)
	case fsm.KindPutDocument:
		return r.Check(ctx, adminAction, "")
	}
	return nil // the right to end a lease was checked before
}

// permitRegister is for a name, and for the groups that its tags make it a member of.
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
		case mayRegister(condition.Name): // and so find out whether it is there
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
