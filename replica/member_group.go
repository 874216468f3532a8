package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/builds"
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

// newActive returns a replica in active mode.  It wraps opts.Ready to learn the replica's address.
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
	ready := opts.Ready
	opts.Ready = func(uris map[string]python.URI) {
		m.group.uri.Store(new(uris[name]))
		if ready != nil {
			ready(uris)
		}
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
	own       *naming.MemberHealth // nil if the replica is not listed
	others    []naming.MemberHealth
	isUnknown bool // the nodes have not told
}

// read returns the members.  If they are unknown, the roster is empty, and the replica relies on offers alone.
func (g *group) read(ctx context.Context) (r roster) {
	ctx, cancel := context.WithTimeout(ctx, firstOfferTimeout)
	defer cancel()
	members, err := g.list(ctx)
	r.isUnknown = err != nil && !errors.Is(err, naming.ErrUnknownName)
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

// sickTime is how long the old replicas must fail their health checks, while a standby passes its own, before they hand
// over.  The checks run at different moments, so a failure that all replicas share looks like that for a second or two.
const sickTime = 5 * time.Second

// handoverTimer tells when the replicas of a build have been sidelined for long enough.
type handoverTimer struct{ since time.Time } // zero unless the last roster has called for a handover

// isDue must get every roster for as long as the timer runs.
func (t *handoverTimer) isDue(r roster, build string) bool {
	if !r.callsForHandover(build) {
		t.since = time.Time{}
		return false
	}
	if t.since.IsZero() {
		t.since = time.Now()
	}
	isSick := func(m naming.MemberHealth) bool {
		return isSidelined(m) && strings.HasPrefix(m.Reason, fsm.UnreadyPrefix)
	}
	return !slices.ContainsFunc(r.all(), isSick) || time.Since(t.since) >= sickTime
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
	var timer handoverTimer
	for {
		var again <-chan time.Time
		if !timer.since.IsZero() {
			again = time.After(standbyPause)
		}
		select {
		case <-m.requested:
		case <-again:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		var r roster
		if m.door.claim.Load() != nil && phase(m.phase.Load()) == phaseOpen {
			r = m.group.read(ctx)
		}
		if timer.isDue(r, m.build) && r.own != nil && isSidelined(*r.own) {
			m.logger.Warn("this replica is out of service, and makes way for a standby of another build")
			close(m.yielded)
			<-ctx.Done()
			return context.Cause(ctx)
		}
	}
}
