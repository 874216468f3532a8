package conductor

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// end leaves the latest state with the members and removes the object.  It refuses unless at least
// one member keeps that state.
func (v *supervisor) end(ctx context.Context) error {
	if t, _ := v.cluster.LocalView().Topic(topicOf(v.object)); t.First <= t.Last {
		if v.settings.isOfPackage(v.object) {
			return notEnded(v.object, errOnlyInFile)
		}
		if err := v.leaveStates(ctx); err != nil {
			return notEnded(v.object, err)
		}
	}
	v.halt()
	if err := v.fence.pass(v.ctx); err != nil {
		return err
	}
	_, err := v.remove(v.ctx, v.object)
	return err
}

// errOnlyInFile refuses to end a pc.serve object without force, since the client has not saved the
// state to a file.
var errOnlyInFile = errors.New("servers of pc.serve do not create the object again from their memory")

func notEnded(object string, why error) error {
	if errors.Is(why, errMembersBusy) {
		return python.PyroError.New("%s was not ended, since %v; try again with a longer --timeout, or stop them; --force ends it and saves the state to a file", object, why)
	}
	return python.PyroError.New("%s was not ended, since its state would be lost: %s; --force ends it and saves the state to a file", object, plainText(why))
}

func (v *supervisor) leaveStates(ctx context.Context) error {
	last, err := v.retire(ctx)
	if err != nil {
		return err
	}
	return v.leaveWithMembers(ctx, last.state)
}

// catchUpStandbys gives the committed state of a stopped engine to all members that answer.  A
// forced end begins with a suspension, after which stock servers continue as separate objects.
// Without this step, a standby would lack the last acknowledged writes.
func (v *supervisor) catchUpStandbys(ctx context.Context, stopped *primary) {
	stopped.mu.Lock()
	state, isKnown := stopped.history.state, stopped.started
	stopped.mu.Unlock()
	if !isKnown {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, budget(ctx)/2) // the suspension must be answered in time
	defer cancel()
	if err := v.leaveWithMembers(ctx, state); err != nil {
		v.log.Warn("conductor: the object is suspended, and its members may lack its state", "object", v.object, "error", err)
	}
}

// leaveWithMembers sets all members to a state while no engine runs.  It fails only if none keeps it.
func (v *supervisor) leaveWithMembers(ctx context.Context, state storedState) error {
	term, err := v.newTerm(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, budget(ctx)) // a member may hang
	defer cancel()
	errs := forEachMember(v.endpoints, func(m endpoint) error { return state.leaveWith(ctx, v, m, term) })
	if err := errors.Join(errs...); !slices.Contains(errs, nil) {
		return err
	} else if err != nil {
		v.log.Warn("conductor: some members are left without the object's state", "object", v.object, "error", err)
	}
	return nil
}

// hasMemberInSync reports whether any member is in sync.  It waits for members that the engine has
// yet to try, as after an election.
func (v *supervisor) hasMemberInSync(ctx context.Context) bool {
	for began := time.Now(); ; {
		// In the other order, a member that gets in sync between the two looks would be missed by both.
		untried := v.hasUntriedMember()
		members := v.status().Members
		if slices.ContainsFunc(members, func(m MemberStatus) bool { return m.InStep }) {
			return true
		}
		if !untried || time.Since(began) > memberTimeout || !deadline.Sleep(ctx, pollInterval) {
			return false
		}
	}
}

// hasUntriedMember reports whether the outcome of some member's first resync is still to come.
func (v *supervisor) hasUntriedMember() bool {
	v.mu.Lock()
	e, members, isSuspended := v.current.engine, v.endpoints, v.settings.Suspended
	v.mu.Unlock()
	if isSuspended {
		return false
	}
	return slices.ContainsFunc(members, func(m endpoint) bool { return e == nil || !e.hasTried(m.uri.String()) })
}

func (c *chain) leaveWith(ctx context.Context, v *supervisor, m endpoint, term uint64) error {
	return v.giveChain(ctx, m, term, c)
}

// leaveWith sets a member to this state, and checks that a new connection still finds the state.
func (s plainState) leaveWith(ctx context.Context, v *supervisor, m endpoint, term uint64) error {
	state, err := pipeline.ParseReply(s)
	if err != nil {
		return err
	}
	d := &v.settings
	x := v.fence.inspect(ctx, m, term, d.Get)
	defer x.close()
	if x.err != nil || sameState(x.state, state) {
		return x.err
	}
	if err := x.give(d.Set, state); err != nil || !m.kind().needsProbe() {
		return err
	}
	taken, err := x.invoke(d.Get) // the class may encode the state differently
	if err != nil {
		return err
	}
	later := v.fence.inspect(ctx, m, term, d.Get)
	defer later.close()
	if later.err == nil && (sameState(taken, x.state) || !sameState(taken, later.state)) {
		return errSessionState
	}
	return later.err
}

var errSessionState = errors.New(`it does not keep the state for a new connection, as in the instance mode "session"`)

// remove deletes an object and its state, and reports whether it existed.  Servers that joined with
// a token are first removed from the group, since its name would lead clients to them.
func (s *Service) remove(ctx context.Context, object string) (bool, error) {
	ctx = context.WithoutCancel(ctx) // the leader's context ends with the object; Apply has its own timeout
	view, err := s.closeToJoins(ctx, object)
	if err != nil {
		return false, err
	}
	g, _ := view.Group(object)
	for _, m := range g.Members {
		if _, ok := view.Document(tokenDocument(object, m.Lease, m.URI)); ok {
			if _, err := s.cluster.Apply(ctx, fsm.Command{Kind: fsm.KindLeave, Name: object, Member: fsm.Member{ID: m.ID}}); err != nil {
				return false, err
			}
		}
	}
	s.dropTokensOf(ctx, object, true)
	r, err := s.cluster.Apply(ctx, fsm.Command{Kind: fsm.KindRemoveTopics, Names: []string{topicOf(object)}})
	return r.Count > 0, err
}

// closeToJoins writes the tombstone of an object of pc.serve.  It returns a view with all members
// that joined before the tombstone.  Later joins are undone by leaveIfEnded.
func (s *Service) closeToJoins(ctx context.Context, object string) (*fsm.View, error) {
	view := s.cluster.LocalView()
	t, _ := view.Topic(topicOf(object))
	if d, err := definitionIn(&t); err != nil || !d.isOfPackage(object) {
		return view, nil
	}
	if err := s.putTombstone(ctx, object, strconv.FormatUint(t.Created, 10)); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	return s.cluster.View(ctx)
}

// suspendBeforeEnd lets the standbys catch up before a forced end.  A failure is only logged, and
// does not stop the end.
func (s *Service) suspendBeforeEnd(ctx context.Context, object string) {
	ctx, cancel := context.WithTimeout(ctx, budget(ctx)/2)
	defer cancel()
	if _, err := s.command(ctx, requestSuspend, object, nil); err != nil && !errors.Is(err, errEnded) {
		s.log.Warn("conductor: the object ends, and its members may lack its state", "object", object, "error", err)
	}
}
