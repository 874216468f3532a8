package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/builds"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// One build at a time.  Two builds may answer a call differently, so only the build that has claimed the log runs it, and
// calls count only under the claim that their writer knew.  A replica of another build is a standby.  It claims the log when
//
//   - the log is vacant, or no member of the group serves and no replica that takes calls answers its request, and
//   - a snapshot covers all calls of other builds.
//
// The first condition only avoids needless handovers.  Safety rests on the second, and on the claim being a conditional
// append: the standby has seen every call before it, and every later call of another build is void.
//
// Calls that no snapshot covers are a tail.  A standby replays the tail of another build only if the operator has accepted
// it, or if it comes from a release up to 0.10.  It then saves a snapshot, and its build serves only from that.

const (
	// A standby looks at the log and the group at one of these intervals, and also when a caller comes.
	takeoverPause = 20 * time.Millisecond
	standbyPause  = 500 * time.Millisecond
	// precedenceTime is how long a standby leaves the log to the build of a later standby.
	precedenceTime = 10 * time.Second
)

// standby is a replica that waits for its build's turn.  It runs in the goroutine that applies the log.
type standby struct {
	*member
	survey
	isAlone   bool      // a request just before the first look got no offer
	since     uint64    // the next offset of the log at the first look
	freeSince time.Time // since when the standby could have claimed the log
	sidelined handoverTimer

	checked uint64 // mark of the last snapshot that the object was tried on
	unfit   error  // why the object cannot restore that snapshot, or run the calls after it
	// replayedFrom is 1 + the mark after which this replica has run calls of another build, or zero.
	replayedFrom uint64
}

func newStandby(m *member) *standby { return &standby{member: m, survey: survey{isVacant: true}} }

// verdict is the result of a look.
type verdict struct {
	serves      bool   // this build runs the log, and the replica has a state from which to apply it
	refuses     bool   // calls should go to another replica; otherwise they wait for the takeover
	obstacle    string // why the replica cannot take over
	isUndecided bool   // the replica does not know yet whether it has to wait
}

// await returns when this build runs the log, and the replica has a state from which to apply it.
func (s *standby) await(ctx context.Context) error {
	for {
		s.door.beginLook()
		v, err := s.look(ctx)
		switch {
		case err == errConflict, errors.Is(err, errOvertaken):
			continue
		case errors.Is(err, events.ErrDiskFull):
			v = verdict{obstacle: "the nodes have no room on their disks"}
		case err != nil:
			return s.causeOf(ctx, err)
		case v.serves:
			s.door.hold()
			s.saved = snapshotReader{} // It may be large.
			return nil
		}
		s.announce(v)
		if !s.pause(ctx, v) {
			return context.Cause(ctx)
		}
	}
}

// errOvertaken means that the log was purged while the standby ran it.  The next look finds a newer snapshot.
var errOvertaken = errors.New("replica: the log was purged meanwhile")

// look decides what the standby does next.  If it can, it claims the log.
func (s *standby) look(ctx context.Context) (verdict, error) {
	began := time.Now()
	if err := s.update(ctx, &s.config); err != nil {
		return verdict{}, err
	}
	if isFirstLook := s.since == 0; isFirstLook {
		s.since = s.last + 1
		if s.isAlone {
			s.probe = newProbe(s.last, began.Add(-firstOfferTimeout))
		}
	}
	isStopping := phase(s.phase.Load()) != phaseOpen
	keepsClaim := s.Claim.Offset != 0 && s.Claim == s.door.currentClaim()
	if isStopping && !keepsClaim {
		return verdict{}, context.Canceled
	}
	if _, hasTail := s.tail(); s.Claim.Build == s.build && !hasTail {
		return s.prepareToServe(ctx)
	}

	s.abandonClaim()
	hasServed := s.ownClaim.Offset != 0
	isClaimedByOther := s.Claim.Offset != 0 && s.Claim.Build != s.build
	if hasServed && isClaimedByOther {
		return verdict{}, fmt.Errorf("%w: %s", ErrReplaced, s.Claim.Build)
	}

	r := s.group.read(ctx)
	// Replicas of 0.10 do not make way by themselves.  The claim stops them.
	displaces := s.sidelined.isDue(r, "") && s.Claim.Offset == 0
	if r.othersServe() && !s.isVacant {
		s.freeSince = time.Time{}
		if _, hasTail := s.tail(); hasTail && s.isAlone && s.saved.newest.mark < s.since {
			return s.insistOnSnapshot(ctx)
		}
		s.probe = nil
		return s.wait(verdict{refuses: true})
	}
	return s.tryTakeover(ctx, r, began, displaces)
}

// insistOnSnapshot keeps asking for the snapshot that the standby did not get at its start.  It is blocked meanwhile, so that
// a rollout does not stop replicas that cannot hand over.
func (s *standby) insistOnSnapshot(ctx context.Context) (v verdict, err error) {
	switch {
	case s.probe == nil || time.Since(s.probe.sentAt) >= transferTimeout:
		err = s.sendProbe(ctx)
	case len(s.probe.offers) > 0:
		donor := slices.Collect(maps.Keys(s.probe.offers))[0]
		err = s.log.append(ctx, 0, stepEvent(stepOrder, donor))
		clear(s.probe.offers)
	}
	return verdict{obstacle: "the serving replicas save no snapshot, and their logs say why"}, err
}

func (s *standby) sendProbe(ctx context.Context) error {
	err := s.log.append(ctx, 0, stepEvent(stepRequest, s.id))
	if err == nil {
		s.probe = newProbe(s.last, time.Now())
	}
	return err
}

// prepareToServe loads the state for a claim of this build.
func (s *standby) prepareToServe(ctx context.Context) (verdict, error) {
	if err := s.load(ctx); err != nil || s.unfit != nil {
		s.abandonClaim()
		return s.blocked(), err
	}
	return verdict{serves: true}, nil
}

// tryTakeover claims the log if nobody else needs it.  No member of the group serves.
func (s *standby) tryTakeover(ctx context.Context, r roster, lookBegan time.Time, displaces bool) (verdict, error) {
	tail, hasTail := s.tail()
	mayRun := !hasTail || tail.Build == "" || slices.Contains(s.replayable, tail.Last)
	isFree := displaces || (s.isVacant && !hasTail)
	hasTimedOut := s.probe != nil && lookBegan.Sub(s.probe.sentAt) >= firstOfferTimeout
	isSilent := hasTimedOut && !s.probe.hasOffer(phaseDrained)
	// A replica that has drained writes no more calls, but may still save the tail.
	hasEnded := isSilent || (hasTimedOut && !hasTail && !s.probe.hasOffer(phaseDraining))

	switch {
	case mayRun && (hasEnded || isFree):
		return s.claimInTurn(ctx, r)
	case isSilent:
		return s.wait(verdict{obstacle: tail.Obstacle()})
	}
	s.freeSince = time.Time{}
	// A replica that has left the group is stopping, whatever its last offer says.
	keepsServing := s.probe != nil && s.probe.hasOffer(phaseOpen) && (r.isUnknown || slices.ContainsFunc(r.others, hasNoStanding))
	v := verdict{refuses: keepsServing, isUndecided: s.probe == nil || len(s.probe.offers) == 0}
	if s.probe == nil || hasTimedOut {
		if err := s.sendProbe(ctx); err != nil {
			return verdict{}, err
		}
	}
	return s.wait(v)
}

// claimInTurn claims the log, unless the build of a later standby has precedence.
func (s *standby) claimInTurn(ctx context.Context, r roster) (verdict, error) {
	if s.freeSince.IsZero() {
		s.freeSince = time.Now()
	}
	isNewcomer := s.group.uri.Load() == nil
	latest := r.latestBuild()
	if !isNewcomer && latest != "" && latest != s.build && time.Since(s.freeSince) < precedenceTime {
		return s.wait(verdict{})
	}
	if err := s.catchUp(ctx); err != nil || s.unfit != nil {
		return s.blocked(), err
	}
	number, claim := s.last+1, builds.ClaimRecord(s.build)
	if err := s.log.append(ctx, number, claim); err != nil {
		return verdict{}, err
	}
	if _, hasTail := s.tail(); hasTail {
		if err := s.saveReplayed(ctx, number); err != nil {
			return verdict{}, err
		}
	}
	s.Add(number, claim)
	return verdict{serves: true}, nil
}

// catchUp loads the state, and runs the calls that the survey has seen.  If that fails, it sets s.unfit, so that the
// replica does not claim a log that it cannot run.
func (s *standby) catchUp(ctx context.Context) error {
	if err := s.load(ctx); err != nil || s.unfit != nil {
		return err
	}
	_, hasTail := s.tail()
	if hasTail {
		s.replayedFrom = s.saved.newest.mark + 1
	}
	err := s.applyThrough(ctx, s.last)
	if missing, ok := errors.AsType[*missingMethodError](err); ok {
		s.unfit = fmt.Errorf("no snapshot has a call of %s, which this build lacks or declares read-only", missing.method)
		return nil
	}
	if err == nil && hasTail {
		_, s.unfit = s.state.snapshotObject()
	}
	return err
}

func (s *standby) applyThrough(ctx context.Context, last uint64) error {
	if first, _, err := s.log.bounds(ctx); err == nil && first > s.applied+1 {
		return errOvertaken
	}
	err := eachEvent(ctx, s.log, s.applied+1, last, func(e event) error {
		err := s.apply(e)
		if err == nil {
			s.advance(e.number)
		}
		return err
	})
	if err == errGap {
		return errOvertaken
	}
	return err
}

// saveReplayed saves the state at this replica's claim, since it is the only one that has run the tail.
func (s *standby) saveReplayed(ctx context.Context, claim uint64) error {
	tail, _ := s.tail()
	s.logger.Warn("this build has run the last calls of another", slog.String("other", cmp.Or(tail.Build, "0.10 or earlier")), slog.Uint64("through", tail.Last))
	if err := s.applyThrough(ctx, claim); err != nil {
		return err
	}
	saved := s.unvotedSnapshot(claim)
	if saved == nil {
		return errUnsavable
	}
	err := writeSnapshot(ctx, s.snapshots, saved.mark, saved.state)
	if err == errSuperseded {
		return errOvertaken
	}
	return err
}

// isBehind reports whether the newest snapshot has to replace the replica's state.  Calls of another build that it has
// run itself count for nothing once somebody has saved them.
func (s *standby) isBehind() bool {
	mark := s.saved.newest.mark
	return mark > s.applied || (s.replayedFrom != 0 && mark >= s.replayedFrom)
}

// load restores the newest snapshot if the replica needs it.
func (s *standby) load(ctx context.Context) error {
	isKnownUnfit := s.unfit != nil && s.checked == s.saved.newest.mark
	if isKnownUnfit || !s.isBehind() {
		return nil
	}
	err := s.restore(ctx, s.saved.newest)
	if err == nil {
		s.replayedFrom = 0
	}
	return s.noteFitness(err)
}

// wait tries the object on the newest snapshot, so that a build that cannot take over shows long before its turn.
func (s *standby) wait(v verdict) (verdict, error) {
	if s.checked != s.saved.newest.mark && s.isBehind() {
		_, state, err := builds.Unwrap(s.saved.newest.state)
		if err == nil {
			s.object.Lock()
			err = s.state.check(state)
			s.object.Unlock()
		}
		if err := s.noteFitness(err); err != nil {
			return verdict{}, err
		}
	}
	if s.unfit != nil {
		return s.blocked(), nil
	}
	return v, nil
}

// noteFitness records the result of restoring the newest snapshot.  A failure ends the replica if the same program has
// written that snapshot, since no other build is then to blame.
func (s *standby) noteFitness(err error) error {
	s.checked, s.unfit = s.saved.newest.mark, err
	if _, isLoss := errors.AsType[*lossError](err); err == nil || isLoss {
		return nil
	}
	claim, state, _ := builds.Unwrap(s.saved.newest.state) // A malformed state fails below.
	saved, malformed := decodeImage(state)
	if malformed != nil || claim.Build == s.build || (claim.Offset == 0 && saved.build == s.state.build) {
		return err
	}
	return nil
}

func (s *standby) blocked() verdict {
	if s.unfit == nil {
		return verdict{}
	}
	return verdict{obstacle: obstacleOf(s.build, s.unfit)}
}

// announce tells callers, the nodes and the log what a look has found.
func (s *standby) announce(v verdict) {
	standing := builds.Standing{Build: s.build, Since: s.since, Obstacle: v.obstacle}
	if v.isUndecided && s.group.uri.Load() == nil {
		standing = s.door.currentStanding() // It may yet serve from the start.
	}
	var refusal error
	switch {
	case standing.IsBlocked():
		refusal = python.ConnectionClosedError.New("the replica's build cannot take over: %s", standing.Obstacle)
	case v.refuses:
		refusal = errOtherBuild
	}
	if !s.door.decide(standing, refusal) {
		return
	}
	attrs := []any{slog.String("build", s.build)}
	if tail, isTail := standing.Tail(); isTail {
		s.logger.Error("this build may not replay the calls of another: run that build once and stop it gracefully, or accept the replay",
			append(attrs, slog.String("other", tail.Build), slog.String("accept", fmt.Sprintf("%s=%s:%d", builds.AcceptReplay, s.group.name, tail.Last)))...)
	} else if standing.IsBlocked() {
		s.logger.Error("this build cannot take over", append(attrs, slog.Any("reason", cmp.Or(s.unfit, refusal)))...)
	} else {
		s.logger.Info("this replica is a standby until the replicas of the serving build have stopped", attrs...)
	}
}

// pause waits until the next look, and reports false if ctx has ended.
func (s *standby) pause(ctx context.Context, v verdict) bool {
	if !deadline.Sleep(ctx, takeoverPause) {
		return false
	}
	if isTakingOver := !v.refuses && v.obstacle == ""; isTakingOver {
		return true
	}
	select {
	case <-s.door.knock:
	case <-time.After(standbyPause):
	case <-ctx.Done():
		return false
	}
	return true
}
