package replica

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/namerules"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// Handover.  The replica with the latest claim holds the role of the primary.  It gives the role up
// when it stops, and when another replica requests it (primary_takeover.go), whatever the reason is:
// a drain, a failed health check, or a removal from the group.
//
// The holder finishes the calls that it has accepted, saves the state, and releases the role by a
// claim in the name of nobody.  Meanwhile it sends heartbeats, so that the successor can tell it
// from a dead one.  Safety does not depend on any of that: the successor's claim always fences off
// the holder.
//
// Requests and heartbeats go to the snapshot topic, which holds no snapshots in primary mode.  In
// the log they would make the conditional appends conflict.

const (
	drainHeartbeat        = 500 * time.Millisecond
	drainHeartbeatTimeout = namerules.HandoverTimeout // heartbeat timeout, after which a draining primary counts as dead
)

// Snapshot readers ignore these events, which look like parts of a snapshot whose beginning was
// purged.
//
// Stored data: the topic may also hold events that begin with 0, 3, 0, by which replicas of releases
// up to 0.10 tell each other that they read deltas.  They are skipped, and their prefix must get no
// other meaning.
var (
	eventDraining = varint.AppendUint(nil, 0, 1, 0)
	eventDrained  = varint.AppendUint(nil, 0, 2, 0)
	requestPrefix = varint.AppendUint(nil, 0, 4, 0) // followed by the epoch that should end
)

var (
	nobody   = memberID{}  // a claim by nobody leaves the role vacant
	somebody = memberID{1} // stands for a holder whose claim was purged
)

var errCallStillRuns = errors.New("a call still runs, and will run again at the next primary if its caller waits")

// retire implements engine.
func (p *primary) retire(ctx context.Context, finish func()) error {
	p.stopping.Store(true)
	return p.handOver(ctx, finish)
}

// handOver gives up the role, if this replica has it.  finish waits for the accepted calls.
func (p *primary) handOver(ctx context.Context, finish func()) error {
	stopHeartbeats := p.sendHeartbeats(ctx)
	defer stopHeartbeats()
	began := time.Now()
	// A read that ignores its context keeps finish from returning, and must not hold up the successor.
	// With SaveEvery the successor does wait, since this replica may still save acknowledged changes.
	hung := time.AfterFunc(p.finishTimeout+leaveTimeout, func() {
		if p.saveEvery == 0 {
			stopHeartbeats()
		}
	})
	finish()
	hung.Stop()

	// If finish has given up, the role can still change hands between two calls.
	waiting, cancel := context.WithTimeout(ctx, max(p.finishTimeout-time.Since(began), leaveTimeout))
	defer cancel()
	if p.enter(waiting) != nil {
		return errCallStillRuns
	}
	defer p.exit()

	timeout := leaveTimeout
	if p.dirty { // acknowledged changes are at stake
		timeout = max(timeout, p.finishTimeout)
	}
	saving, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	defer context.AfterFunc(saving, stopHeartbeats)() // the object's Snapshot may hang
	return p.release(saving)
}

// release saves the state, and leaves the primary role vacant.
func (p *primary) release(ctx context.Context) error {
	if err := p.save(ctx); err != nil {
		return err
	}
	p.observed.Lock()
	next, isHolder := p.observed.unread, p.observed.holder == p.id
	p.observed.Unlock()
	if !isHolder {
		return nil
	}
	p.epoch = 0 // even if the outcome of the append is unknown, the next call needs a new claim
	p.released, p.releasedAt = next, time.Now()
	vacancy := appendMember(kindClaim, nobody)
	if err := p.log.append(ctx, next, vacancy); err == errConflict {
		return nil // the successor has not waited
	} else if err != nil {
		return err
	}
	p.logger.Info("this replica has handed over")
	return p.observe(next, vacancy)
}

// sendHeartbeats makes a successor wait until stop is called, or this replica has lost the role.
// Several goroutines may call stop, and more than once.
func (p *primary) sendHeartbeats(ctx context.Context) (stop func()) {
	if p.heldEpoch() == 0 {
		return func() {}
	}
	send := func(event []byte) {
		ctx, cancel := context.WithTimeout(ctx, drainHeartbeatTimeout/2)
		defer cancel()
		if err := p.snapshots.append(ctx, 0, event); err != nil {
			p.logger.Warn("could not notify the successor of the handover", slog.Any("error", err))
		}
	}
	send(eventDraining)
	draining, cancel := context.WithCancel(ctx)
	var beating sync.WaitGroup
	beating.Go(func() {
		for deadline.Sleep(draining, drainHeartbeat) && p.heldEpoch() != 0 {
			send(eventDraining)
		}
		send(eventDrained)
	})
	return func() {
		cancel()
		beating.Wait()
	}
}

// heldEpoch returns the number of the latest claim if that is this replica's, and otherwise zero.
func (p *primary) heldEpoch() uint64 {
	p.observed.Lock()
	defer p.observed.Unlock()
	if p.observed.holder != p.id {
		return 0
	}
	return p.observed.epoch
}

// followHandovers answers the requests for the role, and notes the heartbeats of its holder.
func (p *primary) followHandovers(ctx context.Context) error {
	return scan(ctx, p.snapshots, 1, func(e event) bool {
		body, isRequest := bytes.CutPrefix(e.data, requestPrefix)
		switch {
		case bytes.Equal(e.data, eventDraining):
			p.request.hear(time.Now())
		case bytes.Equal(e.data, eventDrained):
			p.request.hear(time.Time{})
		case !isRequest:
			return true
		case newReader(body).Uint() == p.heldEpoch():
			p.answerRequest(ctx)
		}
		p.lastHeard.Store(e.number)
		return true
	})
}

// answerRequest hands over while the replica goes on serving.  New writes wait for the handover, so
// that they cannot delay it.
func (p *primary) answerRequest(ctx context.Context) {
	reopen := func() {}
	err := p.handOver(ctx, func() {
		if p.hasBorrowed.Load() && !p.stopping.Load() {
			return // the chosen replica's callers come first, and the role can be borrowed again
		}
		ctx, cancel := context.WithTimeout(ctx, p.finishTimeout)
		defer cancel()
		if p.accepted.LockWithin(ctx) == nil {
			reopen = p.accepted.Unlock
		}
	})
	reopen()
	if err == nil || ctx.Err() != nil {
		return
	}
	p.logger.Warn("the handover has failed", slog.Any("error", err))
	// Block until the hung call ends.  Answering further requests would send heartbeats, which would
	// keep the successor waiting for that call.
	if p.enter(ctx) == nil {
		p.wasFenced = err == errCallStillRuns && p.heldEpoch() == 0
		p.exit()
	}
}
