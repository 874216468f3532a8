package nameserver

import (
	"context"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/claimant"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
)

// maxClaimBytes limits the id of a claim.
const maxClaimBytes = 64

func (s *Server) lockMethods() []expose.Method {
	name, lease := expose.Param{Name: "name"}, expose.Param{Name: "lease"}
	claim := expose.Param{Name: "claim", Optional: true, Default: ""}
	return []expose.Method{
		{Name: "lock", Params: []expose.Param{name, lease, {Name: "value", Optional: true, Default: ""},
			{Name: "wait", Optional: true, Default: 0}, {Name: "stay", Optional: true, Default: false}, claim}, Func: s.lock},
		{Name: "unlock", Params: []expose.Param{name, lease, claim}, Contract: expose.Idempotent, Func: s.unlock},
		{Name: "locks", Params: []expose.Param{{Name: "prefix", Optional: true}}, Contract: expose.ReadOnly, Func: s.locks},
		{Name: "holder", Params: []expose.Param{name}, Contract: expose.ReadOnly, Func: s.holder},
	}
}

// lock claims a lock for a lease, and returns the fencing token once the lease holds it.  After
// wait seconds it returns None and withdraws the claim.  With stay, the claim keeps its place in
// the queue for the next call.
//
// A retry after a lost reply is harmless.  Callers that share a lease give their claims different
// ids, or each would be taken for a retry of the other.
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
	if c.Claim, err = claimArg(args[5]); err != nil {
		return nil, err
	}
	v, err := s.view(ctx)
	if err != nil {
		return nil, err
	}
	if c.Claim != "" {
		c.Kind = fsm.KindClaimLock
	}
	if isClaimedByOther(v, &c) {
		began := time.Now()
		if v, err = s.awaitOtherClaim(ctx, v, &c, wait); v == nil {
			return nil, err
		}
		wait = max(wait-time.Since(began), 0)
	}
	claim, claims := claimOf(v, c.Name, c.Lease.ID)
	if !claims || claim.Value != c.URI {
		c.Safe = wait == 0 && !claims
		r, err := s.applyClaim(ctx, c)
		if err != nil || r.Code == fsm.LockHeld {
			return nil, err
		}
		if v, err = s.at(ctx, r.Revision); err != nil {
			return nil, err
		}
	}
	return s.awaitLock(ctx, v, &c, wait, python.Truth(args[4]))
}

// applyClaim is apply for the claim of a lock, which also records the caller's process.
func (s *Server) applyClaim(ctx context.Context, c fsm.Command) (fsm.Result, error) {
	if err := s.admit(ctx, &c); err != nil {
		return fsm.Result{}, err
	}
	process, _ := core.RequestAnnotation(ctx, claimant.Annotation)
	c.Actor = claimant.Actor(c.Actor, process)
	return s.commit(ctx, c)
}

// isClaimedByOther reports whether the lease of c claims its lock for another caller.
func isClaimedByOther(v *fsm.View, c *fsm.Command) bool {
	_, claims := claimOf(v, c.Name, c.Lease.ID)
	return claims && v.ClaimID(c.Name, c.Lease.ID) != c.Claim
}

// awaitOtherClaim waits until the other caller's claim has ended, since a lease has only one place in
// the queue of a lock.  It returns the new state, or nil after a timeout.
func (s *Server) awaitOtherClaim(ctx context.Context, v *fsm.View, c *fsm.Command, wait time.Duration) (*fsm.View, error) {
	if err := s.guard.checkLock(ctx, c.Name); err != nil {
		return nil, err
	}
	waiting, cancel := s.waiting(ctx, wait)
	defer cancel()
	for isClaimedByOther(v, c) {
		next, err := s.next(waiting, v.Revision(), claimSubject(c))
		switch {
		case s.draining.Err() != nil:
			return nil, unavailable(errDraining)
		case waiting.Err() != nil:
			return nil, nil
		case err != nil:
			return nil, unavailable(err)
		}
		v = next
	}
	return v, nil
}

// awaitLock waits until a claim holds its lock.
func (s *Server) awaitLock(ctx context.Context, v *fsm.View, c *fsm.Command, wait time.Duration, stay bool) (any, error) {
	waiting, cancel := s.waiting(ctx, wait)
	defer cancel()
	for {
		claim, ok := claimOf(v, c.Name, c.Lease.ID)
		switch {
		case isClaimedByOther(v, c): // this call's claim was withdrawn meanwhile
			return nil, nil
		case !ok:
			return nil, errcode.LeaseExpired.New("%s", c.Lease.ID)
		case claim.Fence > 0:
			return claim.Fence, nil
		}
		next, err := s.next(waiting, v.Revision(), claimSubject(c))
		if err == nil {
			v = next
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
		Steps:      []fsm.Command{unlocking(c.Name, c.Lease.ID, c.Claim)},
	})
	if err != nil {
		return false, unavailable(err)
	}
	return r.Code == fsm.OK, nil
}

// unlocking returns the command that ends a claim.  A claim without an id gets a kind that all nodes
// know.
func unlocking(lock, lease, claim string) fsm.Command {
	kind := fsm.KindUnclaimLock
	if claim == "" {
		kind = fsm.KindUnlock
	}
	return fsm.Command{Kind: kind, Name: lock, Lease: fsm.Lease{ID: lease}, Claim: claim}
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

// lockArg parses the name of a lock.
func lockArg(v any) (string, error) {
	name, err := nameArg("name", v)
	if err == nil && name == "" {
		err = python.ValueError.New("the name of the lock is empty")
	}
	return name, err
}

// claimArg parses the id of a claim, which may be empty.
func claimArg(v any) (string, error) {
	id, err := optionalText("claim", v)
	if err == nil && len(id) > maxClaimBytes {
		err = python.ValueError.New("the id of the claim has %d bytes: want at most %d", len(id), maxClaimBytes)
	}
	return id, err
}

// unlock releases a lock or withdraws a waiting claim, if the claim has the given id.  It returns
// whether there was either.
func (s *Server) unlock(ctx context.Context, args []any) (any, error) {
	name, err := lockArg(args[0])
	if err != nil {
		return nil, err
	}
	lease, err := leaseArg(args[1])
	if err != nil {
		return nil, err
	}
	claim, err := claimArg(args[2])
	if err != nil {
		return nil, err
	}
	r, err := s.apply(ctx, unlocking(name, lease, claim))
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
	allowed, err := s.guard.usableLocks(ctx)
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
	if err := s.guard.checkLock(ctx, name); err != nil {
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
	client, process := claimant.Split(h.Actor)
	return map[string]any{
		"name": l.Name, "value": h.Value, "fence": h.Fence, "lease": h.Lease, "client": client, "process": process,
		"since": float64(h.Since) / 1e9, "waiting": len(l.Claims) - 1,
	}
}
