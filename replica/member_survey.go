package replica

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/builds"
)

// survey is what a standby knows of the log and the snapshots, without running any call.
type survey struct {
	builds.Ledger
	saved snapshotReader
	last  uint64 // the last event of the log that was read
	// foreign has the last calls that another build has run, whether a snapshot covers them or not.
	foreign builds.Tail
	// isVacant says that nobody has claimed or joined the log since its release, or since its creation.
	isVacant bool
	probe    *probe // nil if the standby has no current request
}

// probe is a request by which a standby learns whether any replica still serves.
type probe struct {
	after  uint64    // the end of the log before the request
	sentAt time.Time // when the request was committed
	offers map[memberID]phase
}

func newProbe(after uint64, sentAt time.Time) *probe {
	return &probe{after, sentAt, make(map[memberID]phase)}
}

// hasOffer reports whether a replica has answered in that phase or an earlier one, and has not left since.
func (p *probe) hasOffer(latest phase) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(p.offers)), func(ph phase) bool { return ph <= latest })
}

// update reads what is new in both topics.
func (s *survey) update(ctx context.Context, c *config) error {
	for {
		if err := s.saved.update(ctx, c.snapshots); err != nil {
			return err
		}
		if s.last == 0 && s.saved.newest.mark > 0 {
			if err := s.skipToSnapshot(); err != nil {
				return err
			}
		}
		if err := s.readLog(ctx, c); err != errGap {
			return err
		}
		// A snapshot is complete before the log is purged, so this finds one unless events were lost.
		if err := s.saved.update(ctx, c.snapshots); err != nil {
			return err
		}
		if s.saved.newest.mark <= s.last {
			return errGap
		}
		if err := s.skipToSnapshot(); err != nil {
			return err
		}
	}
}

// skipToSnapshot continues the survey after the newest snapshot.
func (s *survey) skipToSnapshot() error {
	claim, state, err := builds.Unwrap(s.saved.newest.state)
	if err != nil {
		return err
	}
	saved, err := decodeImage(state)
	if err != nil {
		return err
	}
	s.Claim, s.last, s.probe = claim, s.saved.newest.mark, nil
	s.isVacant = claim.Offset == 0 && len(saved.votes.members) == 0
	return nil
}

// readLog reads the log up to its current end, and returns errGap if events are missing.
func (s *survey) readLog(ctx context.Context, c *config) error {
	first, last, err := c.log.bounds(ctx)
	if err != nil || last <= s.last {
		return err
	}
	if first > s.last+1 {
		return errGap
	}
	return eachEvent(ctx, c.log, s.last+1, last, func(e event) error { return s.add(e, c.build) })
}

// add takes note of the next event.  own is the standby's build.
func (s *survey) add(e event, own string) error {
	s.last = e.number
	if len(e.data) == 0 {
		return nil
	}
	s.Add(e.number, e.data)
	if s.Tail.Last == e.number {
		s.isVacant = false
		if s.Tail.Build != own {
			s.foreign = s.Tail
		}
	}
	isAfterProbe := s.probe != nil && e.number > s.probe.after
	switch kind := e.data[0]; kind {
	case builds.KindClaim, kindJoin:
		s.isVacant = kind == builds.KindClaim && s.Claim.Offset == 0
		if isAfterProbe { // The newcomer has not seen the request.
			s.probe = nil
		}
	case kindLeave:
		if isAfterProbe {
			delete(s.probe.offers, readMember(newReader(e.data[1:])))
		}
	case kindVote:
		if o, ok := readOffer(e); ok && isAfterProbe {
			s.probe.offers[o.member] = o.phase
		}
	}
	return modeError(e.data[0], false)
}

// tail returns the calls of another build that no snapshot covers.  It reports false if there are none.
func (s *survey) tail() (builds.Tail, bool) { return s.foreign, s.foreign.Last > s.saved.newest.mark }

// eachEvent calls f for the events from first through last.  It returns errGap if some were purged.
func eachEvent(ctx context.Context, log eventLog, first, last uint64, f func(event) error) error {
	if first > last {
		return nil
	}
	var failed error
	next := first
	err := scan(ctx, log, first, func(e event) bool {
		if e.number != next {
			failed = errGap
		} else if err := f(e); err != nil {
			failed = fmt.Errorf("event %d: %w", e.number, err)
		}
		next++
		return failed == nil && next <= last
	})
	if err != nil {
		return err
	}
	return failed
}
