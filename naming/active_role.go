package naming

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/namerules"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/servedcall"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/internal/client/onemember"
)

// Handover in an active/standby group.  The nodes choose the active member, and clients follow at
// once.  The members then do what replicas do (package replica): the old one finishes its calls and
// gives the role up, and the new one holds its calls back until then, unless the old one is dead or
// silent.  They communicate by an [activeMark].  A stock server sets none, so nobody waits for it.
//
// The old member also closes its connections.  A stock proxy therefore gets one ConnectionClosedError, and
// looks the name up again at its next call.

const (
	// settleTime is how long the old member keeps serving, so that clients learn of the change.  A
	// client that reconnected before that would be taken for one that calls by the member's own URI.
	settleTime = 250 * time.Millisecond
	// handoverPoll is how often the members check whether the old one has finished.
	handoverPoll = 25 * time.Millisecond
	// roleRetryDelay is the pause after the nodes have failed to answer.
	roleRetryDelay = 500 * time.Millisecond
	// deniedRetryDelay replaces roleRetryDelay for a server that may join its group but not look it
	// up.  Each denial goes into the audit log.
	deniedRetryDelay = time.Minute
)

// activeRole tracks whether one served object is the active member of its group, and runs its
// handovers.
type activeRole struct {
	group        string
	daemon       *core.Daemon
	drainTimeout time.Duration
	logger       *slog.Logger

	// These are set by start, and only run uses them.
	ns   *Client
	uri  string
	mark *activeMark // nil while the member is a standby

	isActive     atomic.Bool   // the predecessors have finished, and this member has not handed over
	isUninformed atomic.Bool   // the last review failed
	isDismissing atomic.Bool   // the connections from before the change are draining
	running      atomic.Int64  // calls that a successor has to wait for
	wanted       chan struct{} // size 1; asks run for a review of the role

	mu       sync.Mutex    // guards reviewed
	reviewed chan struct{} // closed at the end of the next review that begins, or by activate
}

// activeRoles holds a server's roles, keyed by object name.
type activeRoles map[string]*activeRole

// newActiveRoles returns the roles of a server's objects, and installs their interceptors in options.
// There are none unless the server asks for active/standby.
func newActiveRoles(ctx context.Context, d *core.Daemon, options map[string]expose.Options, opts *ServeOptions) activeRoles {
	if opts.Group == nil || !opts.Group.Primary || namerules.HasOwnHandover(ctx) {
		return nil
	}
	roles := activeRoles{}
	for name, o := range options {
		r := &activeRole{
			group: name, daemon: d, drainTimeout: opts.shutdownTimeout(), logger: opts.logger().With(slog.String("group", name)),
			wanted: make(chan struct{}, 1), reviewed: make(chan struct{}),
		}
		o.Intercept = r.within(o.Intercept)
		roles[name], options[name] = r, o
	}
	return roles
}

// start follows the groups until stop is called, which gives the roles up.  The roles have a client
// of their own, because they must outlive the memberships until the running calls have ended.
func (roles activeRoles) start(ctx context.Context, uris map[string]python.URI, opts *ServeOptions) (stop func(), err error) {
	if len(roles) == 0 {
		return func() {}, nil
	}
	ns, err := Locate(ctx, opts.Nodes, opts.Client)
	if err != nil {
		return func() {}, err
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var loops sync.WaitGroup
	for name, r := range roles {
		r.ns, r.uri = ns, uris[name].String()
		loops.Go(func() { r.follow(ctx) })
		loops.Go(func() { r.run(ctx) })
	}
	return func() {
		cancel()
		loops.Wait()
		_ = ns.Close() // it has nothing to flush
	}, nil
}

type interceptor = func(ctx context.Context, member string, run func(context.Context) error) error

// within returns an interceptor that applies the role inside outer, which may be nil.  So a call that
// an ACL denies does not wait.
func (r *activeRole) within(outer interceptor) interceptor {
	if outer == nil {
		return r.intercept
	}
	return func(ctx context.Context, member string, run func(context.Context) error) error {
		return outer(ctx, member, func(ctx context.Context) error { return r.intercept(ctx, member, run) })
	}
}

func (r *activeRole) intercept(ctx context.Context, _ string, run func(context.Context) error) error {
	// A client may hear of a change before this member does.  Only the nodes can tell whether a call
	// at a standby comes from such a client, or from one that uses the member's own URI.
	if !r.isActive.Load() && !r.isUninformed.Load() {
		select {
		case <-r.requestReview():
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	// A draining connection starts only oneway calls.  So during a handover any other call comes by
	// the member's own URI, and the successor need not wait for it.
	if !r.isDismissing.Load() || servedcall.IsOneway(ctx) {
		r.running.Add(1)
		defer r.running.Add(-1)
	}
	return run(ctx)
}

// requestReview returns a channel that is closed when a new review of the role has finished or
// failed.  It is also closed once the member is active.
func (r *activeRole) requestReview() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	select {
	case r.wanted <- struct{}{}:
	default:
	}
	if r.isActive.Load() {
		done := make(chan struct{})
		close(done)
		return done
	}
	return r.reviewed
}

// activate starts the calls that have arrived during the takeover.  They must not wait for the next
// review, because that may hand the role over again, and would then wait for them in turn.
func (r *activeRole) activate() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.isActive.Store(true)
	close(r.reviewed)
	r.reviewed = make(chan struct{})
}

// follow requests a review after each change of the group.
func (r *activeRole) follow(ctx context.Context) {
	var version uint64
	for ctx.Err() == nil {
		g, err := r.ns.GroupAfter(onemember.With(ctx, r.uri), r.group, version)
		if err != nil || g.Version != version || r.isUninformed.Load() {
			r.requestReview()
		}
		version = g.Version
		if errors.Is(err, python.PermissionError) {
			deadline.Sleep(ctx, deniedRetryDelay)
		} else if err != nil {
			deadline.Sleep(ctx, roleRetryDelay)
		}
	}
}

// run reviews the role on request until ctx ends.
func (r *activeRole) run(ctx context.Context) {
	defer r.release(ctx)
	for {
		select {
		case <-r.wanted:
		case <-ctx.Done():
			return
		}
		r.mu.Lock()
		reviewed := r.reviewed
		r.reviewed = make(chan struct{})
		r.mu.Unlock()

		err := r.review(ctx)
		wasUninformed := r.isUninformed.Swap(err != nil)
		if err != nil && !wasUninformed && ctx.Err() == nil {
			r.logger.Warn("this member cannot take part in a handover until the nodes answer it", slog.Any("error", err))
		}
		close(reviewed)
	}
}

// review takes the role over or hands it over, if the nodes have changed their choice.
func (r *activeRole) review(ctx context.Context) error {
	asking, cancel := context.WithTimeout(ctx, namerules.HandoverTimeout)
	defer cancel()
	g, err := r.ns.Group(onemember.With(asking, r.uri), r.group)
	if errors.Is(err, ErrUnknownName) {
		return nil // this member has not joined yet, or has left and has no successor
	}
	if err != nil {
		return err
	}
	isChosen := slices.ContainsFunc(g.Members, func(m failover.Member) bool { return m.URI.String() == r.uri && !m.Standby })
	switch {
	case isChosen && r.mark == nil:
		return r.takeOver(ctx)
	case !isChosen && r.isActive.Load():
		r.handOver(ctx)
	}
	return nil
}

// takeOver returns when the earlier active members have finished, are dead, or have exceeded their
// drain timeout.
func (r *activeRole) takeOver(ctx context.Context) error {
	began := time.Now()
	asking, cancel := context.WithTimeout(ctx, namerules.HandoverTimeout)
	defer cancel()
	mark, err := setActiveMark(asking, r.ns, r.group, r.uri, r.drainTimeout)
	if err != nil {
		return err
	}
	r.mark = mark
	defer r.activate()

	takeoverTimeout := namerules.HandoverTimeout // the timeout until the nodes have reported the predecessors' drain timeout
	for {
		asking, cancel := context.WithDeadline(ctx, began.Add(takeoverTimeout+settleTime))
		needed, err := mark.takeoverTimeout(asking)
		cancel()
		if err == nil && needed == 0 {
			return nil
		}
		if err == nil {
			takeoverTimeout = needed
		}
		if time.Since(began) >= takeoverTimeout+settleTime {
			r.logger.Warn("this member takes over, although the one before it may still be running calls")
			return nil
		}
		if !deadline.Sleep(ctx, handoverPoll) {
			return context.Cause(ctx)
		}
	}
}

// handOver ends the present connections once their calls have ended, and then gives the role up.
// Stock clients look the name up again when their connection is closed.
func (r *activeRole) handOver(ctx context.Context) {
	draining, cancel := context.WithTimeout(ctx, r.drainTimeout)
	defer cancel()
	deadline.Sleep(draining, settleTime)
	areGone := r.daemon.DismissClients(r.group)
	r.isDismissing.Store(true)
	defer r.isDismissing.Store(false)

	// Require two idle polls in a row.  A single poll may fall between two consecutive oneway calls.
	for idleLooks := 0; idleLooks < 2 && deadline.Sleep(draining, handoverPoll); {
		idleLooks++
		if !areGone() || r.running.Load() > 0 {
			idleLooks = 0
		}
	}
	r.release(ctx)
}

// release makes the member a standby, also if ctx has ended.
func (r *activeRole) release(ctx context.Context) {
	r.isActive.Store(false)
	if r.mark == nil {
		return
	}
	removing, cancel := context.WithTimeout(context.WithoutCancel(ctx), lockGrace)
	defer cancel()
	_ = r.mark.remove(removing) // if this fails, the mark expires
	r.mark = nil
}
