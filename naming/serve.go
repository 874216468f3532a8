package naming

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/host"
	"github.com/pyro-cluster/pyro-cluster/internal/client/guard"
)

// ServeOptions configure [Serve].  The zero value is useful.
type ServeOptions struct {
	Address string // address to listen on; empty means localhost:0
	// Daemon configures the daemon.  If its Advertise is empty, the environment variable
	// PCLUSTER_SERVE_ADVERTISE sets it, and an empty Address then means POD_IP, if that is set.  In the
	// variable, {ip} stands for the server's IP address, with dashes for its dots or colons.
	Daemon core.DaemonOptions
	// Object has the options of all objects.  Its Params, Oneway, Contracts and Docs apply to the
	// objects that have the method.  An ACL guard in Intercept checks each of several objects under
	// its own name.
	Object expose.Options
	// NoACL turns the server's guard off, so that everybody who can connect may call every method.
	// PCLUSTER_SERVE_ACL=false does the same.  By default the server admits only the callers that the nodes
	// would admit, and applies the call rules of the cluster's ACL.  A name that Daemon.ValidateHandshake sets
	// is the caller's name in those rules.
	//
	// While everybody may call everything, the server verifies no token, so a call through a node has no
	// caller's name.  With PCLUSTER_SERVE_ACL=true it always identifies its callers.
	NoACL bool
	// Group, if not nil, makes each object a member of the group with its name until Serve returns.
	// Its contract must match the group's ([ErrDisagreement]), unless NewContract or the environment
	// variable PCLUSTER_NEW_CONTRACT is true.  Nil registers each object under its name.
	Group *JoinOptions
	// TTL is the lifetime of the members' lease, see [Coordinator.Keep]: they leave this long after
	// the program dies.  Zero means [DefaultTTL].  Negative means no lease, so that they stay until
	// the name server removes them as dead.  It is ignored if Group has a lease.
	TTL time.Duration
	// Health, if not nil, is a readiness check, which runs once a second and requires Group.  While it
	// returns an error, panics or takes more than 5 s, the objects get no new calls, unless no member of
	// their group is ready.  Changes are logged.
	Health func(ctx context.Context) error
	// Nodes are the addresses of the name server.  If empty, [Locate] finds it, as by PCLUSTER_NS.
	Nodes []string
	// Client configures the client of the name server.  If its Logger is nil, [slog.Default] gets the
	// server's own events, such as that it has dropped out of its group and joined again.
	Client ClientOptions
	// Ready is called with the URIs of the objects, by name, once they are registered.
	Ready func(uris map[string]python.URI)
	// ShutdownTimeout bounds the graceful shutdown after ctx has ended.  Zero means 10 s.  Then the
	// remaining calls are cut off and their contexts end, but Serve returns only when their methods
	// have returned.  With Group.Primary, it is also how long the standby waits for this member's
	// calls.
	ShutdownTimeout time.Duration
}

func (o *ServeOptions) logger() *slog.Logger { return cmp.Or(o.Client.Logger, slog.Default()) }

func (o *ServeOptions) shutdownTimeout() time.Duration {
	if o.ShutdownTimeout <= 0 {
		return 10 * time.Second
	}
	return o.ShutdownTimeout
}

// Serve registers objects under their names and serves them until ctx ends (Pyro5 docs, "serve").
// Then it shuts down gracefully: it leaves the groups, so that no new calls arrive, and waits for
// the calls in flight.
//
// An object's id is its name, so its URI survives a restart if Address has a fixed port.  Names
// registered without Group stay registered.  Serve returns nil after a graceful shutdown, and
// otherwise the error of the listener, an object, the name server or the daemon.  It also fails if the
// nodes require a client certificate for which Daemon.TLS does not ask.
func Serve(ctx context.Context, objects map[string]any, opts ServeOptions) (err error) {
	if opts.Health != nil && opts.Group == nil {
		return errors.New("naming: serve: Health requires Group")
	}
	newContract, err := newContractFromEnv()
	if err != nil {
		return fmt.Errorf("naming: serve: %w", err)
	}
	if newContract && opts.Group != nil {
		opts.Group = new(*opts.Group) // do not modify the caller's options
		opts.Group.NewContract = true
	}
	if err := opts.advertiseFromEnv(); err != nil {
		return fmt.Errorf("naming: serve: %w", err)
	}
	opts.warnOfEnv()
	options, err := optionsByObject(objects, opts.Object)
	if err != nil {
		return err
	}
	nameCalledObjects(options)
	guarded, err := newGuard(objects, options, &opts)
	if err != nil {
		return fmt.Errorf("naming: serve: %w", err)
	}
	stats := newMeters(objects, opts.Daemon.Observer)
	if opts.Group != nil {
		opts.Daemon.Observer = stats
	}
	d, err := listen(ctx, cmp.Or(opts.Address, "localhost:0"), opts.Daemon)
	if err != nil {
		return err
	}
	roles := newActiveRoles(ctx, d, options, &opts)
	uris := make(map[string]python.URI, len(objects))
	for _, name := range slices.Sorted(maps.Keys(objects)) {
		if uris[name], err = d.Register(name, objects[name], options[name]); err != nil {
			return errors.Join(fmt.Errorf("naming: serve %q: %w", name, err), d.Close())
		}
	}
	endRoles, err := roles.start(ctx, uris, &opts)
	if err != nil {
		return errors.Join(err, d.Close())
	}
	defer endRoles()
	ns, err := Locate(ctx, opts.Nodes, opts.Client)
	if err != nil {
		return errors.Join(err, d.Close())
	}
	defer ns.Close()
	// The client gets the default logger only after it has made its proxies.  They would warn of each
	// node that restarts, which does not affect this server.
	ns.opts.Logger = opts.logger()
	if guarded != nil {
		stop, err := ns.startGuard(ctx, guarded, d)
		if err != nil {
			return errors.Join(fmt.Errorf("naming: serve: %w", err), d.Close())
		}
		defer stop()
	}
	served := make(chan error, 1)
	go func() { served <- d.Serve(context.WithoutCancel(ctx)) }() // serve before the names are visible
	withdraw, err := publish(ctx, ns, guarded, objects, options, uris, stats, opts)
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
	timeout := opts.shutdownTimeout()
	late, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
	defer cancel()
	leaving, giveUp := context.WithCancel(late)
	defer giveUp()
	var left error
	withdrawn := make(chan struct{})
	go func() {
		left = withdraw(leaving)
		close(withdrawn)
	}()
	select {
	case <-withdrawn:
	case <-time.After(min(leaveTimeout, timeout/2)):
	}
	cutOff := d.Shutdown(late)
	if errors.Is(cutOff, context.DeadlineExceeded) {
		opts.logger().Warn("calls were cut off: waiting until their methods heed their contexts", slog.Duration("timeout", timeout))
	}
	err = errors.Join(err, cutOff, <-served)
	giveUp()
	<-withdrawn
	if errors.Is(left, context.Canceled) {
		opts.logger().Warn("no node answers: the members stay listed until they expire", slog.Any("error", left))
		return err
	}
	return errors.Join(err, left)
}

// leaveTimeout is how long a stopping server waits to leave its groups before it drains its calls.
const leaveTimeout = 3 * time.Second

func listen(ctx context.Context, address string, opts core.DaemonOptions) (*core.Daemon, error) {
	simulated := host.From(ctx)
	if simulated == nil {
		return core.Listen(address, opts)
	}
	ln, err := simulated.Listen(ctx, address)
	if err != nil {
		return nil, err
	}
	return core.NewDaemon(ln, opts)
}

// publish registers the objects.  withdraw removes those that joined a group, and must be called
// even after an error.
func publish(ctx context.Context, ns *Client, guarded *guard.Guard, objects map[string]any, options map[string]expose.Options, uris map[string]python.URI, stats *meters, opts ServeOptions) (withdraw func(context.Context) error, err error) {
	leave := func(context.Context) error { return nil }
	stopChecks, stopStats := func() {}, func() {}
	withdraw = func(ctx context.Context) error {
		stopChecks()
		stopStats()
		return leave(ctx)
	}
	if opts.Group == nil {
		for name, uri := range uris {
			if err := ns.Register(ctx, name, uri, RegisterOptions{}); err != nil {
				return withdraw, fmt.Errorf("naming: serve %q: %w", name, err)
			}
		}
		return withdraw, nil
	}
	checks := newReadiness(ctx, ns, guarded, uris, &opts)
	members := make(map[string]newMember, len(uris))
	for name, uri := range uris {
		m := newMember{uri, *opts.Group}
		m.checks = checks
		if m.Contract == nil {
			if m.Contract, err = contractOfObject(objects[name], options[name]); err != nil {
				return withdraw, fmt.Errorf("naming: serve %q: %w", name, err)
			}
		}
		members[name] = m
	}
	if opts.Group.Lease == nil && opts.TTL >= 0 {
		leave, err = joinWithLease(ctx, ns, members, opts.TTL)
	} else {
		// Leave even after an error: a join may have succeeded although its reply was lost.
		leave = func(ctx context.Context) error { return leaveAll(ctx, ns, members) }
		err = joinAll(ctx, ns, members, opts.Group.Lease)
	}
	if err == nil {
		stopStats = stats.start(ctx, ns, uris)
	}
	if err == nil && checks != nil {
		stopChecks = checks.start(ctx)
	}
	return withdraw, err
}

// newMember is an object that joins a group.
type newMember struct {
	uri python.URI
	JoinOptions
}

// joinWithLease joins the groups under a lease.  The returned function leaves them, and must be
// called even after an error.
func joinWithLease(ctx context.Context, ns *Client, members map[string]newMember, ttl time.Duration) (func(context.Context) error, error) {
	end, err := ns.Keep(ctx, ttl, func(ctx context.Context, l *Lease) error {
		return joinAll(ctx, ns, members, l)
	})
	if err != nil {
		// Leave even after an error: a join may have succeeded although its reply was lost.
		return func(ctx context.Context) error { return leaveAll(ctx, ns, members) }, err
	}
	return end, nil
}

// joinAll adds each object to the group with its name.  l may be nil.
func joinAll(ctx context.Context, ns *Client, members map[string]newMember, l *Lease) error {
	for name, m := range members {
		m.Lease = l
		if _, err := ns.Join(ctx, name, m.uri, m.JoinOptions); err != nil {
			return fmt.Errorf("naming: serve %q: %w", name, withContractAdvice(err))
		}
	}
	return nil
}

// leaveAll takes the objects out of their groups.
func leaveAll(ctx context.Context, ns *Client, members map[string]newMember) error {
	var errs []error
	for group, m := range members {
		// Leave by URI, because a successor with the same id may have replaced the member.
		if _, err := ns.Leave(ctx, group, m.uri.String()); err != nil {
			errs = append(errs, fmt.Errorf("naming: leave group %q: %w", group, err))
		}
	}
	return errors.Join(errs...)
}
