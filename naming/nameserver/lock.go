package nameserver

import (
	"context"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/deadline"
	"github.com/pyro-cluster/pyro-cluster/internal/errcode"
)

// lockPollDelay is the minimum time between two checks of a lock by one waiter.  Every change of
// the registry wakes all waiters, and there may be thousands.
const lockPollDelay = 5 * time.Millisecond

func (s *Server) lockMethods() []expose.Method {
	name, lease := expose.Param{Name: "name"}, expose.Param{Name: "lease"}
	return []expose.Method{
		{Name: "lock", Params: []expose.Param{name, lease, {Name: "value", Optional: true, Default: ""},
			{Name: "wait", Optional: true, Default: 0}, {Name: "stay", Optional: true, Default: false}}, Func: s.lock},
		{Name: "unlock", Params: []expose.Param{name, lease}, Contract: expose.Idempotent, Func: s.unlock},
		{Name: "locks", Params: []expose.Param{{Name: "prefix", Optional: true}}, Contract: expose.ReadOnly, Func: s.locks},
		{Name: "holder", Params: []expose.Param{name}, Contract: expose.ReadOnly, Func: s.holder},
	}
}

// lock claims a lock for a lease, and returns the fencing token once the lease holds it.  After
// wait seconds it returns None and withdraws the claim.  With stay, the claim keeps its place in
// the queue for the next call.
//
// A retry after a lost reply is harmless.
func (s *Server) lock(ctx context.Context, args []any) (any, error) {
	c := fsm.Command{Kind: fsm.KindLock}
	var err error
	if c.Name, err = lockArg(args[0]); err != nil {
		return nil, err
	}
	if c.Lease.ID, err = leaseArg(args[1]); err != nil {
		return nil, err
	}
	if c.URI, err = optionalText("value", args[2]); err != nil {
		return nil, err
	}
	wait, err := secondsArg("wait", args[3])
	if err != nil {
		return nil, err
	}
	v, err := s.view(ctx)
	if err != nil {
		return nil, err
	}
	claim, claims := claimOf(v, c.Name, c.Lease.ID)
	if !claims || claim.Value != c.URI {
		c.Safe = wait == 0 && !claims
		r, err := s.apply(ctx, c)
		if err != nil || r.Code == fsm.LockHeld {
			return nil, err
		}
		if v, err = s.at(ctx, r.Revision); err != nil {
			return nil, err
		}
	}
	return s.awaitLock(ctx, v, &c, wait, python.Truth(args[4]))
}

// awaitLock waits until a claim holds its lock.
func (s *Server) awaitLock(ctx context.Context, v *fsm.View, c *fsm.Command, wait time.Duration, stay bool) (any, error) {
	waiting, cancel := s.waiting(ctx, wait)
	defer cancel()
	for {
		claim, ok := claimOf(v, c.Name, c.Lease.ID)
		switch {
		case !ok:
			return nil, errcode.LeaseExpired.New("%s", c.Lease.ID)
		case claim.Fence > 0:
			return claim.Fence, nil
		}
		next, err := s.store.Next(waiting, v.Revision())
		if err == nil {
			v = next
			deadline.Sleep(waiting, lockPollDelay)
			continue
		}
		switch {
		case s.draining.Err() != nil:
			return nil, unavailable(errDraining)
		case waiting.Err() == nil:
			return nil, unavailable(err)
		case stay:
			return nil, nil
		}
		ctx = context.WithoutCancel(ctx) // the caller may be gone, and must not get the lock later
		gone, err := s.withdraw(ctx, v, c)
		if gone || err != nil {
			return nil, err
		}
		if v, err = s.at(ctx, v.Revision()+1); err != nil {
			return nil, err
		}
	}
}

// withdraw removes a waiting claim.  It does nothing and returns false if the holder has changed
// since v.  The new holder may be this very claim, and a retry of the call may already have told
// the client so.
func (s *Server) withdraw(ctx context.Context, v *fsm.View, c *fsm.Command) (bool, error) {
	l, _ := v.Lock(c.Name)
	r, err := applyToStore(ctx, s.store, fsm.Command{ // without the claim's idempotency key
		Kind:       fsm.KindTransact,
		Conditions: []fsm.Condition{{Name: c.Name, Lock: true, Revision: l.Holder().Fence}},
		Steps:      []fsm.Command{{Kind: fsm.KindUnlock, Name: c.Name, Lease: c.Lease}},
	})
	if err != nil {
		return false, unavailable(err)
	}
	return r.Code == fsm.OK, nil
}

// at waits until this node has applied a revision, and returns its state.
func (s *Server) at(ctx context.Context, revision uint64) (*fsm.View, error) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	v, err := s.store.Next(ctx, revision-1)
	if err != nil {
		return nil, unavailable(err)
	}
	return v, nil
}

// claimOf returns the claim of a lease on a lock.
func claimOf(v *fsm.View, lock, lease string) (fsm.Claim, bool) {
	l, _ := v.Lock(lock)
	i := slices.IndexFunc(l.Claims, func(c fsm.Claim) bool { return c.Lease == lease })
	if i < 0 {
		return fsm.Claim{}, false
	}
	return l.Claims[i], true
}

// lockArg is the name of a lock.
func lockArg(v any) (string, error) {
	name, err := nameArg("name", v)
	if err == nil && name == "" {
		err = python.ValueError.New("the name of the lock is empty")
	}
	return name, err
}

// unlock releases a lock or withdraws a waiting claim.  It returns whether there was either.
func (s *Server) unlock(ctx context.Context, args []any) (any, error) {
	name, err := lockArg(args[0])
	if err != nil {
		return nil, err
	}
	lease, err := leaseArg(args[1])
	if err != nil {
		return nil, err
	}
	r, err := s.apply(ctx, fsm.Command{Kind: fsm.KindUnlock, Name: name, Lease: fsm.Lease{ID: lease}})
	return r.Count > 0, err
}

// locks returns who holds the locks whose names begin with prefix: a list of dicts.
func (s *Server) locks(ctx context.Context, args []any) (any, error) {
	prefix, err := optionalText("prefix", args[0])
	if err != nil {
		return nil, err
	}
	v, err := s.view(ctx)
	if err != nil {
		return nil, err
	}
	allowed, err := s.guard.Allowed(ctx, lockAction)
	if err != nil {
		return nil, err
	}
	list := []any{}
	for l := range v.Locks(prefix) {
		if allowed(l.Name) { // the reply reveals the lease, and so how to revoke it
			list = append(list, lockDict(&l))
		}
	}
	return list, nil
}

// holder returns who holds a lock, or None.
func (s *Server) holder(ctx context.Context, args []any) (any, error) {
	name, err := lockArg(args[0])
	if err != nil {
		return nil, err
	}
	if err := s.guard.Check(ctx, lockAction, name); err != nil {
		return nil, err
	}
	v, err := s.view(ctx)
	if err != nil {
		return nil, err
	}
	if l, ok := v.Lock(name); ok {
		return lockDict(&l), nil
	}
	return nil, nil
}

func lockDict(l *fsm.Lock) map[string]any {
	h := l.Holder()
	return map[string]any{
		"name": l.Name, "value": h.Value, "fence": h.Fence, "lease": h.Lease, "client": h.Actor,
		"since": float64(h.Since) / 1e9, "waiting": len(l.Claims) - 1,
	}
}
