package replica

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
)

// Takeover.  A replica that needs the role of the primary requests it, and claims it when the holder
// has released it (primary_handover.go).  If the holder stays silent, only the replica that the name
// server has chosen claims the role anyway.
//
// A standby needs the role too if it has one-way calls, which come from clients that have not yet
// heard of a change.  Nobody would learn of a refusal, so it borrows the role, and the chosen replica
// requests it back with its next call.

const (
	// unlistedTimeout is the heartbeat timeout, in place of drainHeartbeatTimeout, for a holder that is no
	// longer in the group.  Such a holder probably died some time ago, because in a graceful shutdown
	// it sends its first heartbeat before it leaves.
	unlistedTimeout = time.Second
	// yieldTime is how long a replica waits for another to claim the role that it has released.
	yieldTime = time.Second
)

// takeOver makes the replica the active one, unless it is already.  The error is errStandby if its
// callers should go to another.
func (p *primary) takeOver(ctx context.Context) error {
	for !p.isActive() {
		if p.dirty {
			p.logger.Error("another replica has taken over, and acknowledged changes are lost")
		}
		p.epoch, p.dirty, p.unsaved = 0, false, nil
		if p.state.spoiled != nil {
			return errStopping
		}
		if err := p.refusal(); err != nil {
			return err
		}
		chosen, err := p.isChosen(ctx)
		// A replica that was fenced for a hung call must not borrow the role: each further call could
		// block the object again.
		mayBorrow := p.oneways.Load() > 0 && !p.wasFenced
		switch {
		case chosen:
			p.wasFenced = false
		case mayBorrow:
		case err != nil:
			return python.ConnectionClosedError.New("the primary is unknown: %v", err)
		default:
			return errStandby
		}
		_, last, err := p.log.bounds(ctx)
		if err == nil {
			err = p.waitApplied(ctx, last)
		}
		if err != nil {
			return err
		}
		// The claim succeeds only right after the event last, so the state cannot change after this check.
		if !p.isSavedByOwnBuild() {
			if err := p.checkSaved(); err != nil && err != errGap { // After a gap, the claim loses or loadState fails.
				return p.giveUp(err)
			}
		}
		if err := p.refusal(); err != nil {
			return err
		}
		mayClaim, err := p.requestRole(ctx, chosen)
		if err == nil && mayClaim {
			p.hasBorrowed.Store(!chosen)
			err = p.claim(ctx, last+1)
		}
		if err != nil && err != errConflict {
			return err
		}
	}
	return nil
}

// claim appends this replica's claim at the given event number, and restores the saved state.
func (p *primary) claim(ctx context.Context, number uint64) error {
	claim := append(appendMember(kindClaim, p.id), p.ownURI()...)
	if err := p.log.append(ctx, number, claim); err == errConflict {
		return err
	} else if err != nil {
		return appendError{err}
	}
	if err := p.observe(number, claim); err != nil {
		return err
	}
	p.epoch = number
	if err := p.loadState(ctx); err != nil {
		return err
	}
	p.restored.Store(p.epoch)
	p.logger.Info("this replica is now active", slog.Uint64("epoch", p.epoch))
	if heard := p.lastHeard.Swap(0); heard > 0 {
		_ = p.snapshots.purge(ctx, heard+1) // if this fails, the next successor purges them
	}
	return nil
}

// loadState restores the saved state after a takeover.  A replica that cannot do so stops.
func (p *primary) loadState(ctx context.Context) error {
	state, err := p.savedState()
	if err == nil && state == nil { // save the initial state, to roll back to if the next cannot be saved
		p.dirty = true
		return p.save(ctx)
	}
	if err == nil {
		err = p.state.restore(state)
	}
	if err == nil && p.state.hasDropped { // A restart should not need the operator's consent again.
		p.state.hasDropped, p.dirty = false, true
		return p.save(ctx)
	}
	if err == nil {
		return nil
	}
	if loss, ok := errors.AsType[*lossError](err); ok { // The check has used a copy of the object, which differs.
		p.setLoss(loss)
		_ = p.release(ctx) // If this fails, the successor requests the role.
		p.epoch = 0
		return p.refusal()
	}
	return p.giveUp(err)
}

// giveUp stops a replica whose object is unusable, and returns the error for its callers.
func (p *primary) giveUp(err error) error {
	p.epoch, p.dirty = 0, false
	select {
	case p.unfit <- err:
	default:
	}
	return errStopping
}

// requestRole reports whether this replica may claim the role.  If not, it has waited a little for
// the holder, and the caller should retry.
func (p *primary) requestRole(ctx context.Context, chosen bool) (mayClaim bool, err error) {
	p.observed.Lock()
	epoch, holder, holderURI := p.observed.epoch, p.observed.holder, p.observed.holderURI
	p.observed.Unlock()
	if holder == nobody && epoch == p.released && time.Since(p.releasedAt) < yieldTime {
		return false, p.awaitClaim(ctx, epoch)
	}
	if holder == nobody || holder == p.id {
		return true, nil
	}

	timeout := p.timeoutForHolder(ctx, holderURI)
	isDue, isSilent := p.request.next(attempt{epoch, chosen}, timeout)
	if isSilent && chosen {
		return true, nil
	}
	if isDue {
		if err := p.snapshots.append(ctx, 0, varint.AppendUint(slices.Clone(requestPrefix), epoch)); err != nil {
			return false, appendError{err}
		}
		p.request.sent()
	}
	if isSilent {
		return false, errStandby
	}
	return false, p.awaitClaim(ctx, epoch)
}

// awaitClaim waits for the end of an epoch, but only until the next request is due.
func (p *primary) awaitClaim(ctx context.Context, epoch uint64) error {
	round, cancel := context.WithTimeout(ctx, drainHeartbeat)
	defer cancel()
	for {
		p.observed.Lock()
		next, hasEnded := p.observed.unread, p.observed.epoch != epoch
		p.observed.Unlock()
		if hasEnded {
			return nil
		}
		if err := p.waitApplied(round, next); round.Err() != nil {
			return context.Cause(ctx)
		} else if err != nil {
			return err
		}
	}
}

// attempt identifies a series of requests for the primary role.
type attempt struct {
	epoch  uint64
	chosen bool
}

// roleRequest tracks whether the holder of the role answers.  It outlives the calls that wait, whose
// deadlines may be shorter than the heartbeat timeout.  It counts committed requests and not only
// time, so that an outage of the nodes is not taken for the holder's death.
type roleRequest struct {
	mu         sync.Mutex
	attempt    attempt
	unanswered int       // requests since the last heartbeat
	sentAt     time.Time // when the last request was sent
	heartbeat  time.Time // when the last heartbeat was read; zero after a handover has ended
}

// next reports whether it is time for another request, and whether the holder has timed out.
func (r *roleRequest) next(a attempt, timeout time.Duration) (isDue, isSilent bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if a != r.attempt {
		r.attempt, r.unanswered, r.sentAt = a, 0, time.Time{}
	}
	isDue = time.Since(r.sentAt) >= drainHeartbeat
	ignored := time.Duration(r.unanswered) * drainHeartbeat
	if !isDue && ignored > 0 {
		ignored -= drainHeartbeat // the answer to the last one may be on its way
	}
	return isDue, ignored >= timeout && time.Since(r.heartbeat) >= drainHeartbeatTimeout
}

func (r *roleRequest) sent() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.unanswered++
	r.sentAt = time.Now()
}

// hear records a heartbeat, or the end of a handover if its time is zero.
func (r *roleRequest) hear(heartbeat time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.heartbeat, r.unanswered = heartbeat, 0
}
