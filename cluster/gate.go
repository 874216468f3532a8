package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// ErrOldFormat means that the cluster's log format is still below [fsm.MinFormat].  The error's text
// names the members that keep it from rising.
var ErrOldFormat = errors.New("cluster: the log format is too old")

// Gated is a node as its services see it.  While the log format is below [fsm.MinFormat], it takes no
// commands and does not lead.  So the services need not know the older formats.
type Gated struct{ *Node }

// Gated returns the node for its services.
func (n *Node) Gated() Gated { return Gated{n} }

// Apply is [Node.Apply].  Its error may also be [ErrOldFormat], and the command has then not run.
func (g Gated) Apply(ctx context.Context, c fsm.Command) (fsm.Result, error) {
	if err := g.awaitFormat(ctx); err != nil {
		return fsm.Result{}, err
	}
	return g.Node.Apply(ctx, c)
}

// awaitFormat returns nil once the gate is open.  It waits briefly if the leader is about to raise the
// format, and fails at once if a member is known to prevent that.
func (g Gated) awaitFormat(ctx context.Context) error {
	if g.gate.isOpen() {
		return nil
	}
	// The format may be low only because this node lags behind.
	if _, err := g.View(ctx); err != nil {
		return err
	}
	isBlocked := !g.gate.isOpen() && g.gate.blockers.Load() != nil
	ctx, cancel := context.WithTimeout(ctx, g.opts.timing.election)
	defer cancel()
	if isBlocked || g.gate.wait(ctx) != nil {
		return g.gate.refusal()
	}
	return nil
}

// IsLeader is [Node.IsLeader], but false below [fsm.MinFormat].
func (g Gated) IsLeader() bool { return g.Node.IsLeader() && g.gate.isOpen() }

// Lead is [Node.Lead], but first waits for [fsm.MinFormat].
func (g Gated) Lead(ctx context.Context) (term context.Context, until func(context.Context) (time.Time, error), err error) {
	if err := g.gate.wait(ctx); err != nil {
		return nil, nil, err
	}
	return g.Node.Lead(ctx)
}

// gate tracks whether this node's state has reached the lowest format with which services work.
//
// Stored data: the format is lower in the directory of an older release, and after some restores.
type gate struct {
	ctx     context.Context // ends when the node stops
	self    string          // id of this node
	opts    *Options
	members *members
	view    func() *fsm.View

	open     atomic.Bool            // stays set, since a format never falls
	blockers atomic.Pointer[string] // says which members keep the format from rising; nil if none is known
}

// gatePoll is the interval at which [gate.wait] checks the format.
const gatePoll = 20 * time.Millisecond

// isOpen reports whether the state has reached the format.  It remembers a yes, because taking a view for
// each command would make commands more expensive to apply (see [fsm.State]).
func (g *gate) isOpen() bool {
	if !g.open.Load() && g.view().Format() >= *g.opts.minFormat {
		g.open.Store(true)
	}
	return g.open.Load()
}

// wait returns nil when the gate is open, and an error if ctx ends or the node stops before.
func (g *gate) wait(ctx context.Context) error {
	for !g.isOpen() {
		if !deadline.Sleep(ctx, gatePoll) {
			return context.Cause(ctx)
		}
		if g.ctx.Err() != nil {
			return ErrStopped
		}
	}
	return nil
}

// refusal returns an [ErrOldFormat] with the reason why the gate is closed.
func (g *gate) refusal() error {
	why := "the leader is about to raise it"
	if blockers := g.blockers.Load(); blockers != nil {
		why = *blockers
	}
	return fmt.Errorf("%w (%d, want %d): %s", ErrOldFormat, g.view().Format(), *g.opts.minFormat, why)
}

// watch keeps the blockers up to date, and logs them, until the gate opens or the node stops.  catchUp
// makes the local state current, because a node that has just started does not know its format yet.
func (g *gate) watch(catchUp func(context.Context) error) {
	for deadline.WaitTick(g.ctx, g.opts.timing.election) && !g.isOpen() {
		if catchUp(g.ctx) != nil || g.isOpen() {
			continue
		}
		blockers := g.findBlockers()
		if blockers == "" {
			g.blockers.Store(nil)
		} else if before := g.blockers.Swap(&blockers); before == nil || *before != blockers {
			g.opts.Logger.Warn("cluster: this node takes no writes until the log format rises", "reason", g.refusal())
		}
	}
}

// findBlockers says which members keep the format from rising, and what to do about each.
func (g *gate) findBlockers() string {
	ctx, cancel := context.WithTimeout(g.ctx, g.opts.timing.election)
	defer cancel()
	var blockers []string
	for _, a := range g.members.formats(ctx, g.self, formatToRaise) {
		member := fmt.Sprintf("node %s at %s", a.ID, a.Address)
		if n, _ := g.view().Node(a.ID); n.Name != "" {
			member = fmt.Sprintf("node %s (%s) at %s", n.Name, a.ID, a.Address)
		}
		switch {
		case a.err != nil:
			blockers = append(blockers, fmt.Sprintf(`%s does not answer: start it, or remove it with "pyro-cluster cluster remove %s"`, member, a.ID))
		case a.format == heldByOldNode:
			blockers = append(blockers, member+" holds the format: restart it without --hold-format")
		case a.format < *g.opts.minFormat:
			blockers = append(blockers, member+" runs a release that is too old: upgrade it")
		}
	}
	slices.Sort(blockers)
	return strings.Join(blockers, "; ")
}
