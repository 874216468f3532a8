package replica

import (
	"bytes"
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/deadline"
	"github.com/pyro-cluster/pyro-cluster/internal/varint"
)

// Handover.  A primary that stops gracefully leaves its group first, so that new calls go to its
// successor.  While it finishes the calls that it has, it sends heartbeats, and the successor waits
// before it takes over.  Safety does not depend on that: the successor's claim fences as ever.
//
// The heartbeats are in the topic of the snapshots, of which primary mode has none.  In the log
// they would disturb the conditional appends.

const (
	drainHeartbeat = 500 * time.Millisecond
	drainSilence   = 3 * time.Second // after which the successor takes a draining primary for dead
)

// To a reader of snapshots, both look like a part of one whose beginning was purged.
var (
	eventDraining = varint.AppendUint(nil, 0, 1, 0)
	eventDrained  = varint.AppendUint(nil, 0, 2, 0)
)

// drain makes a successor wait until done is called.
func (p *primary) drain(ctx context.Context) (done func()) {
	if p.draining.Store(true); !p.isClaimant() {
		return func() {}
	}
	send := func(event []byte) {
		ctx, cancel := context.WithTimeout(ctx, drainSilence/2)
		defer cancel()
		if err := p.snapshots.append(ctx, 0, event); err != nil {
			p.logger.Warn("could not notify the successor of the handover", slog.Any("error", err))
		}
	}
	send(eventDraining)
	draining, stop := context.WithCancel(ctx)
	var beating sync.WaitGroup
	beating.Go(func() {
		for deadline.Sleep(draining, drainHeartbeat) {
			send(eventDraining)
		}
		send(eventDrained)
	})
	return func() {
		stop()
		beating.Wait()
	}
}

// isClaimant reports whether this replica has the latest claim, or is about to append it.
func (p *primary) isClaimant() bool {
	p.observed.Lock()
	defer p.observed.Unlock()
	return p.observed.claimed != 0 && p.observed.claimed >= p.observed.epoch
}

// awaitPredecessor waits while another primary drains.
func (p *primary) awaitPredecessor(ctx context.Context) error {
	first, last, err := p.snapshots.bounds(ctx)
	if err != nil || first > last || p.draining.Load() {
		return err
	}
	waiting, cancel := context.WithCancel(ctx)
	defer cancel()
	silence := time.AfterFunc(drainSilence, cancel)
	defer silence.Stop()
	heard := false
	_ = scan(waiting, p.snapshots, last, func(e event) bool { // fails after the silence
		last = e.number
		silence.Reset(drainSilence)
		heard = bytes.Equal(e.data, eventDraining) || bytes.Equal(e.data, eventDrained)
		return bytes.Equal(e.data, eventDraining)
	})
	if heard {
		_ = p.snapshots.purge(ctx, last+1) // or else the next successor does
	}
	return context.Cause(ctx)
}
