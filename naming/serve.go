package naming

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/deadline"
)

// ServeOptions set up [Serve]; the zero value is useful.
type ServeOptions struct {
	Address string // to listen on; empty means localhost:0
	Daemon  core.DaemonOptions
	Object  expose.Options // of each object
	// Group makes each object a member of the object group that has its name, beside those that
	// other programs serve, until Serve returns.  Nil registers each object as the only one of its
	// name.  The methods have to promise what they promise at the other members
	// ([ErrDisagreement]).
	Group *JoinOptions
	// TTL is that of the lease which keeps the members, see [Coordinator.Keep]: how long after the
	// death of this program they leave.  Zero means [DefaultTTL].  Negative means no lease; the
	// members stay then until the name server has found them dead for long.  It is not used if
	// Group has a lease.
	TTL time.Duration
	// Nodes are those of the name server; none means what [Locate] finds.
	Nodes  []string
	Client ClientOptions
	// Ready is called with the addresses of the objects, by name, when they can be called.
	Ready func(uris map[string]python.URI)
	// ShutdownTimeout is how long leaving the groups and the calls under way may take when ctx has
	// ended; zero means 10 s.
	ShutdownTimeout time.Duration
}

// Serve serves objects under their names at the name server until ctx ends (Pyro5 docs, "serve").
// Then it leaves their groups, so that no new calls come, and lets the calls under way finish.
//
// Each object has its name for id, so that its address is the same after a restart if Address has a
// port.  Names that are registered without Group stay registered.  The error is that of listening,
// of an object, of the name server, or of the daemon; nil after ctx has ended and all has stopped
// in order.
func Serve(ctx context.Context, objects map[string]any, opts ServeOptions) (err error) {
	d, err := core.Listen(cmp.Or(opts.Address, "localhost:0"), opts.Daemon)
	if err != nil {
		return err
	}
	uris := make(map[string]python.URI, len(objects))
	for _, name := range slices.Sorted(maps.Keys(objects)) {
		if uris[name], err = d.Register(name, objects[name], opts.Object); err != nil {
			return errors.Join(fmt.Errorf("naming: serve %q: %w", name, err), d.Close())
		}
	}
	served := make(chan error, 1)
	go func() { served <- d.Serve(context.WithoutCancel(ctx)) }() // before others hear of it
	withdraw, err := publish(ctx, objects, uris, opts)
	if err == nil {
		if opts.Ready != nil {
			opts.Ready(uris)
		}
		select {
		case err := <-served:
			return errors.Join(err, withdraw(ctx))
		case <-ctx.Done():
		}
	}
	timeout := opts.ShutdownTimeout
	if timeout <= 0 {
		timeout = 10 * time.Second
	}
	late, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
	defer cancel()
	return errors.Join(err, withdraw(late), d.Shutdown(late), <-served)
}

// publish tells the name server of the objects.  The function that it returns takes those that
// joined a group out again; it is to be called also after an error.
func publish(ctx context.Context, objects map[string]any, uris map[string]python.URI, opts ServeOptions) (withdraw func(context.Context) error, err error) {
	ns, err := Locate(ctx, opts.Nodes, opts.Client)
	if err != nil {
		return func(context.Context) error { return nil }, err
	}
	leave := func(context.Context) error { return nil }
	withdraw = func(ctx context.Context) error { return errors.Join(leave(ctx), ns.Close()) }
	if opts.Group == nil {
		for name, uri := range uris {
			if err := ns.Register(ctx, name, uri, RegisterOptions{}); err != nil {
				return withdraw, fmt.Errorf("naming: serve %q: %w", name, err)
			}
		}
		return withdraw, nil
	}
	members := make(map[string]newMember, len(uris))
	for name, uri := range uris {
		m := newMember{uri, *opts.Group}
		if m.Contract == nil {
			if m.Contract, err = contractOfObject(objects[name], opts.Object); err != nil {
				return withdraw, fmt.Errorf("naming: serve %q: %w", name, err)
			}
		}
		members[name] = m
	}
	if opts.Group.Lease == nil && opts.TTL >= 0 {
		leave, err = joinWithLease(ctx, ns, members, opts.TTL, time.Minute)
		return withdraw, err
	}
	leave = func(ctx context.Context) error { return leaveAll(ctx, ns, members) } // also if an answer is lost
	return withdraw, joinAll(ctx, ns, members, opts.Group.Lease)
}

// newMember is an object that joins a group.
type newMember struct {
	uri python.URI
	JoinOptions
}

// joinWithLease makes the objects members that a lease keeps, until the function that it returns is
// called.  That is to be called also after an error.
//
// While the cluster has nodes of a version that knows no leases, the objects are members without
// one. Every pause it looks whether those nodes were upgraded.
func joinWithLease(ctx context.Context, ns *Client, members map[string]newMember, ttl, pause time.Duration) (func(context.Context) error, error) {
	keep := func(ctx context.Context) (end func(context.Context) error, err error) {
		return ns.Keep(ctx, ttl, func(ctx context.Context, l *Lease) error {
			return joinAll(ctx, ns, members, l)
		})
	}
	end, err := keep(ctx)
	if err == nil {
		return end, nil
	}
	leave := func(ctx context.Context) error { return leaveAll(ctx, ns, members) } // also if an answer is lost
	if !errors.Is(err, ErrOldNodes) {
		return leave, err
	}
	if err := joinAll(ctx, ns, members, nil); err != nil {
		return leave, err
	}
	waiting, stop := context.WithCancel(context.WithoutCancel(ctx))
	var upgrade sync.WaitGroup
	upgrade.Go(func() {
		for deadline.Sleep(waiting, pause) {
			switch end, err := keep(waiting); {
			case err == nil:
				leave = end
				return
			case !errors.Is(err, ErrOldNodes):
				// The lease that failed may have taken members with it.  If this fails, too, the
				// next round makes up for it.
				_ = joinAll(waiting, ns, members, nil)
			}
		}
	})
	return func(ctx context.Context) error {
		stop()
		upgrade.Wait()
		return leave(ctx)
	}, nil
}

// joinAll makes each object a member of the group that has its name, for as long as the lease lasts
// unless that is nil.
func joinAll(ctx context.Context, ns *Client, members map[string]newMember, l *Lease) error {
	for name, m := range members {
		m.Lease = l
		if _, err := ns.Join(ctx, name, m.uri, m.JoinOptions); err != nil {
			return fmt.Errorf("naming: serve %q: %w", name, err)
		}
	}
	return nil
}

// leaveAll takes the objects out of their groups.
func leaveAll(ctx context.Context, ns *Client, members map[string]newMember) error {
	var errs []error
	for group, m := range members {
		// By its URI and not by its id: a successor that has the same id may have replaced it.
		if _, err := ns.Leave(ctx, group, m.uri.String()); err != nil {
			errs = append(errs, fmt.Errorf("naming: leave group %q: %w", group, err))
		}
	}
	return errors.Join(errs...)
}
