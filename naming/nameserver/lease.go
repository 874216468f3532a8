package nameserver

import (
	"cmp"
	"context"
	"crypto/rand"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

const maxRenewed = 4000 // leases in one request to the store

func (s *Server) leaseMethods() []expose.Method {
	return []expose.Method{
		{Name: "grant", Params: []expose.Param{{Name: "ttl"}, {Name: "lease", Optional: true}}, Func: s.grant},
		{Name: "renew", Params: []expose.Param{{Name: "leases"}}, Contract: expose.Idempotent, Direct: s.renew, Waits: true},
		{Name: "revoke", Params: []expose.Param{{Name: "lease"}}, Contract: expose.Idempotent, Func: s.revoke},
		{Name: "time_left", Params: []expose.Param{{Name: "lease"}}, Contract: expose.ReadOnly, Func: s.timeLeft},
	}
}

// grant makes a lease that lasts for ttl seconds after it was granted or renewed, and returns its
// id.
func (s *Server) grant(ctx context.Context, args []any) (any, error) {
	ttl, err := secondsArg("ttl", args[0])
	if err != nil {
		return nil, err
	}
	if ttl < protocol.MinTTL || ttl > protocol.MaxTTL {
		return nil, python.ValueError.New("ttl is %v, want a time from %v to %v", ttl, protocol.MinTTL, protocol.MaxTTL)
	}
	id := rand.Text()
	if args[1] != nil {
		if id, err = leaseArg(args[1]); err != nil {
			return nil, err
		}
		if err := s.permitChange(ctx, id); err != nil { // a shorter TTL could expire an existing lease
			return nil, err
		}
	}
	_, err = s.apply(ctx, fsm.Command{Kind: fsm.KindGrantLease, Lease: fsm.Lease{ID: id, TTL: ttl}})
	return id, err
}

// renew restarts the TTL of leases, and returns those that have ended.
func (s *Server) renew(ctx context.Context, args *expose.Decoder, result *expose.Encoder) error {
	ids, err := leasesArg(args)
	if err != nil {
		return err
	}
	if err := s.guard.checkLeases(ctx); err != nil {
		return err
	}
	ctx, cancel := withStoreTimeout(ctx)
	defer cancel()
	ended := []any{}
	for some := range slices.Chunk(ids, maxRenewed) {
		gone, err := s.store.Renew(ctx, some)
		if err != nil {
			return unavailable(err)
		}
		ended = append(ended, protocol.Texts(gone)...)
	}
	result.Value(ended)
	return nil
}

// leasesArg reads the id of one lease, or any collection of them.  The list of a Go client, which
// may have thousands, is read without boxing.
func leasesArg(args *expose.Decoder) (ids []string, err error) {
	if args.IsList() {
		ids = make([]string, args.List())
		for i := range ids {
			ids[i] = args.String()
			if args.Err() == nil && err == nil {
				err = checkLeaseID(ids[i])
			}
		}
		return ids, cmp.Or(args.Err(), err)
	}
	var v any
	args.Value(&v)
	items := []any{v}
	if _, one := v.(string); !one {
		items, err = python.Members(v)
	}
	ids = make([]string, len(items))
	for i := 0; i < len(items) && err == nil; i++ {
		ids[i], err = leaseArg(items[i])
	}
	return ids, cmp.Or(args.Err(), err)
}

// revoke ends a lease and removes everything attached to it.  It returns whether the lease existed.
func (s *Server) revoke(ctx context.Context, args []any) (any, error) {
	id, err := leaseArg(args[0])
	if err != nil {
		return nil, err
	}
	if err := s.permitChange(ctx, id); err != nil {
		return nil, err
	}
	r, err := s.apply(ctx, fsm.Command{Kind: fsm.KindEndLeases, Names: []string{id}, Reason: "the lease was revoked"})
	return r.Count > 0, err
}

// timeLeft returns the remaining TTL of a lease in seconds, or None if it has ended.  It requires
// the same permissions as revoke.
func (s *Server) timeLeft(ctx context.Context, args []any) (any, error) {
	id, err := leaseArg(args[0])
	if err != nil {
		return nil, err
	}
	if err := s.permitChange(ctx, id); err != nil {
		return nil, err
	}
	ctx, cancel := withStoreTimeout(ctx)
	defer cancel()
	switch left, err := s.store.TimeLeft(ctx, id); {
	case err != nil:
		return nil, unavailable(err)
	case left == 0:
		return nil, nil
	default:
		return left.Seconds(), nil
	}
}

// permitChange returns nil if the caller may change everything attached to a lease.  Knowing the id
// is not enough: whoever may take a lock sees its holder's lease, which may have other things
// attached.
func (s *Server) permitChange(ctx context.Context, id string) error {
	if err := s.guard.checkLeases(ctx); err != nil {
		return err
	}
	mayRegister, err := s.guard.Allowed(ctx, registerAction)
	if err != nil {
		return err
	}
	if mayLock, err := s.guard.Allowed(ctx, lockAction); err != nil || (mayRegister("*") && mayLock("*")) {
		return err
	}
	v, err := s.view(ctx)
	if err != nil {
		return err
	}
	l, _ := v.Lease(id)
	names, locks := l.Keeps()
	for _, name := range names {
		if err := s.guard.Check(ctx, registerAction, name); err != nil {
			return err
		}
	}
	for _, name := range locks {
		if err := s.guard.checkLock(ctx, name); err != nil {
			return err
		}
	}
	return nil
}
