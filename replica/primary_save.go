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
func (p *primary) save(ctx context.Context) error {
	if !p.dirty {
		return nil
	}
	encoded, err := p.encodeState()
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
func (p *primary) encodeState() ([]byte, error) {
	m, err := p.state.image()
	if err != nil {
		return nil, err
	}
	if !p.isPurgeDue() && m.isDeltaSmaller(p.state.newReplies) {
		return m.encodeDelta(p.state.newReplies), nil
	}
	return m.encode(), nil
}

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
