package replica

import (
	"context"
	"log/slog"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
)

// save appends the state to the log, if it has changed.  The error is errStandby if another replica
// has taken over.  An unsavable state is rolled back.  After other errors the replica must take over
// again, which also rolls the state back.
func (p *primary) save(ctx context.Context) error { return p.saveAs(ctx, p.mayWriteDeltas()) }

// saveAs is like save, but writes a whole state unless mayBeDelta is set.
func (p *primary) saveAs(ctx context.Context, mayBeDelta bool) error {
	if !p.dirty {
		return nil
	}
	encoded, err := p.encodeState(mayBeDelta)
	if err != nil && len(p.unsaved) > 0 {
		encoded, err = p.rerunSavable()
	}
	p.dirty, p.unsaved, p.state.newReplies = false, nil, nil
	if err != nil {
		if p.restoreSaved() != nil {
			p.epoch = 0
		}
		return unsavableError{err}
	}
	first, err := p.appendState(ctx, encoded)
	if err != nil {
		p.epoch = 0
		return err
	}
	if p.isPurgeDue() && !isDelta(encoded) {
		p.observed.Lock()
		p.observed.bytes = 0
		p.observed.Unlock()
		if err := p.log.purge(ctx, first); err != nil {
			p.logger.Warn("old states not purged", slog.Any("error", err))
		}
	}
	return nil
}

func (p *primary) isPurgeDue() bool {
	p.observed.Lock()
	defer p.observed.Unlock()
	return p.observed.bytes >= p.marks.bytes
}

// encodeState returns a delta if it can, and otherwise the whole state.  The log can only be purged
// up to a whole state.
func (p *primary) encodeState(mayBeDelta bool) ([]byte, error) {
	m, err := p.state.image()
	if err != nil {
		return nil, err
	}
	if mayBeDelta && !p.isPurgeDue() && m.isDeltaSmaller(p.state.newReplies) {
		return m.encodeDelta(p.state.newReplies), nil
	}
	return m.encode(), nil
}

func (p *primary) mayWriteDeltas() bool { return p.allReadDeltas.Load() && !p.stopping.Load() }

// appendState appends an encoded state in parts, and returns the number of the first.
func (p *primary) appendState(ctx context.Context, encoded []byte) (first uint64, err error) {
	p.observed.Lock()
	first, isActive := p.observed.unread, p.epoch == p.observed.epoch
	p.observed.Unlock()
	if !isActive {
		return 0, errStandby
	}
	next := first // a concurrent claim takes this number, or that of a later part
	parts := slices.Collect(slices.Chunk(encoded, maxEventBytes-64))
	for i, part := range parts {
		event := varint.AppendUint(append(make([]byte, 0, len(part)+64), kindState), p.epoch, uint64(i), uint64(len(parts)))
		event = append(event, part...)
		if err := p.log.append(ctx, next, event); err == errConflict {
			return 0, errStandby
		} else if err != nil {
			return 0, appendError{err}
		}
		if err := p.observe(next, event); err != nil {
			return 0, err
		}
		next++
	}
	return first, nil
}

// savedState returns the last complete state in the log, or nil.
func (p *primary) savedState() ([]byte, error) {
	p.observed.Lock()
	defer p.observed.Unlock()
	return p.observed.state.get()
}

// restoreSaved rolls the state back to the last one in the log.
func (p *primary) restoreSaved() error {
	state, err := p.savedState()
	if err != nil {
		return err
	}
	return p.state.restore(state)
}

// endsWithDelta reports whether the last state in the log is one that earlier releases cannot read.
func (p *primary) endsWithDelta() bool {
	p.observed.Lock()
	defer p.observed.Unlock()
	return p.observed.state.merged != nil
}

// followNegotiation requests a save of the whole state as soon as a replica of an earlier release may
// need it, without waiting for a call.
func (p *primary) followNegotiation(ctx context.Context) error {
	return p.negotiation.run(ctx, func(allReadDeltas bool) {
		p.allReadDeltas.Store(allReadDeltas)
		if !allReadDeltas {
			select {
			case p.wantsWhole <- struct{}{}:
			default:
			}
		}
	})
}

// saveWhole appends a whole state if the log ends with a delta and this replica is the primary.
func (p *primary) saveWhole(ctx context.Context) {
	if p.mayWriteDeltas() || !p.endsWithDelta() {
		return
	}
	err := p.takeOver(ctx)
	if err == nil {
		p.dirty = true
		err = p.save(ctx)
	}
	if err != nil && err != errStandby && ctx.Err() == nil {
		p.logger.Warn("could not save a state that earlier releases can read", slog.Any("error", err))
	}
}

// awaitWhole waits until the log does not end with a delta, or ctx ends.
func (p *primary) awaitWhole(ctx context.Context) error {
	for {
		next := p.lastApplied() + 1
		if !p.endsWithDelta() {
			return nil
		}
		if err := p.waitApplied(ctx, next); err != nil {
			return err
		}
	}
}
