package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync/atomic"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/builds"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/memberstats"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// ErrReplaced means that another build has taken over from a replica that was serving.  The replica was drained,
// failed its health check, or was cut off from the nodes for some seconds.  Restarted, it is a standby.
var ErrReplaced = errors.New("replica: another build has taken over")

// group is the replica's object group at the name server.  It only tells when to hand over; safety rests on the log.
type group struct {
	name string
	list func(context.Context) ([]naming.MemberHealth, error)
	uri  atomic.Pointer[python.URI] // nil until the replica has joined
}

// newActive returns a replica in active mode.  It wraps functions of opts.
func newActive(s *state, c config, ns *naming.Client, name string, opts *naming.ServeOptions) (engine, error) {
	m := newMember(s, c)
	offsets, err := accepted(builds.AcceptReplay, name)
	if err != nil {
		return nil, err
	}
	for _, text := range offsets {
		offset, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			return nil, fmt.Errorf("%s has %q for %s, want the offset that the status names", builds.AcceptReplay, text, name)
		}
		m.replayable = append(m.replayable, offset)
	}

	m.group.name = name
	m.group.list = func(ctx context.Context) ([]naming.MemberHealth, error) { return ns.Members(ctx, name) }
	ready, validate := opts.Ready, opts.Daemon.ValidateHandshake
	opts.Ready = func(uris map[string]python.URI) {
		m.group.uri.Store(new(uris[name]))
		if ready != nil {
			ready(uris)
		}
	}
	opts.Daemon.ValidateHandshake = func(ctx context.Context, handshake any) (any, error) {
		switch {
		case m.door.refusesConnections():
			// Clients of all releases try another member after this reason, and the nodes take it as a sign of life.
			return nil, errors.New(errcode.ReasonFull + ": this replica does not serve, since its build does not run the log")
		case validate != nil:
			return validate(ctx, handshake)
		}
		return "hello", nil // Pyro's default answer
	}
	return m, nil
}

func (m *member) yields() <-chan struct{} { return m.yielded }

func (m *member) standing() builds.Standing { return m.door.currentStanding() }

func (m *member) describe() memberstats.Replica {
	return memberstats.Replica{Build: m.build, Mode: "active", Disagreement: m.digests.currentDisagreement()}
}

// roster is what a replica concludes from the members of its group.
type roster struct {
	own    *naming.MemberHealth // nil if the replica is not listed
	others []naming.MemberHealth
}

// read returns the members.  If they are unknown, the roster is empty, and the replica relies on offers alone.
func (g *group) read(ctx context.Context) (r roster) {
	ctx, cancel := context.WithTimeout(ctx, firstOfferTimeout)
	defer cancel()
	members, _ := g.list(ctx)
	uri := g.uri.Load()
	for _, m := range members {
		if uri != nil && m.URI == uri.String() {
			r.own = &m
		} else {
			r.others = append(r.others, m)
		}
	}
	return r
}

func standingOf(m naming.MemberHealth) builds.Standing { return builds.ParseStanding(m.Reason) }

func isServing(m naming.MemberHealth) bool { return m.Alive && m.Reason == "" }

func isHealthyStandby(m naming.MemberHealth) bool { return standingOf(m).IsStandby() }

func hasNoStanding(m naming.MemberHealth) bool { return standingOf(m) == builds.Standing{} }

// isSidelined reports whether a member is drained, or fails its health check.
func isSidelined(m naming.MemberHealth) bool { return isOutOfService(m) && hasNoStanding(m) }

func (r roster) all() []naming.MemberHealth {
	if r.own == nil {
		return r.others
	}
	return append(slices.Clone(r.others), *r.own)
}

// othersServe reports whether clients are sent to another member that takes their calls.
func (r roster) othersServe() bool { return slices.ContainsFunc(r.others, isServing) }

// callsForHandover reports whether the remaining replicas of a build are sidelined, and a standby of another is healthy.
func (r roster) callsForHandover(build string) bool {
	all := r.all()
	canTakeOver := func(m naming.MemberHealth) bool { return isHealthyStandby(m) && standingOf(m).Build != build }
	return !slices.ContainsFunc(all, isServing) && slices.ContainsFunc(all, isSidelined) && slices.ContainsFunc(all, canTakeOver)
}

// latestBuild returns the build of the healthy standby that started last, or "".
func (r roster) latestBuild() string {
	var latest builds.Standing
	for _, m := range r.all() {
		s := standingOf(m)
		if s.IsStandby() && cmp.Or(cmp.Compare(s.Since, latest.Since), cmp.Compare(s.Build, latest.Build)) > 0 {
			latest = s
		}
	}
	return latest.Build
}

// yieldIfSidelined stops a replica that gets no calls and only holds up a standby.  It reads the group only after a
// request, which a standby sends when no member serves.
func (m *member) yieldIfSidelined(ctx context.Context) error {
	for requested := m.requested; ; {
		select {
		case <-requested:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		if m.door.claim.Load() == nil || phase(m.phase.Load()) != phaseOpen {
			continue
		}
		if r := m.group.read(ctx); r.own != nil && isSidelined(*r.own) && r.callsForHandover(m.build) {
			m.logger.Warn("this replica is out of service, and makes way for a standby of another build")
			close(m.yielded)
			requested = nil
		}
	}
}
