package replica

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/builds"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// A replica is blocked while the saved state has values that its build would drop.  It then reports itself as unready,
// so that the name server chooses another, and never requests or claims the role.

// recheckInterval is how often a standby checks the state of another build again, if that has changed.
const recheckInterval = time.Second

func (p *primary) standing() builds.Standing {
	if loss := p.loss.Load(); loss != nil {
		return builds.Standing{Build: p.build, Obstacle: obstacleOf(p.build, loss)}
	}
	return builds.Standing{}
}

func (p *primary) admit(context.Context) error { return p.refusal() }

// refusal returns the error for the callers of a blocked replica, which makes them fail over.  It is nil for any other.
func (p *primary) refusal() error {
	if loss := p.loss.Load(); loss != nil {
		return python.ConnectionClosedError.New("this replica is blocked: %v", loss)
	}
	return nil
}

// checkSaved blocks or unblocks a replica that is not active, according to the saved state.  It returns other reasons
// why that state cannot be restored.  It skips a state that it has checked before.  The caller holds p.lock.
func (p *primary) checkSaved() error {
	p.observed.Lock()
	number := p.observed.stateNumber
	p.observed.Unlock()
	if number == p.checked {
		return nil
	}
	state, err := p.savedState()
	if err == nil && state != nil {
		err = p.state.check(state)
	}
	loss, isLoss := errors.AsType[*lossError](err)
	if err != nil && !isLoss {
		return err
	}
	p.checked = number
	p.setLoss(loss)
	return nil
}

// isSavedByOwnBuild reports whether the saved state can have nothing that this build lacks.
func (p *primary) isSavedByOwnBuild() bool {
	p.observed.Lock()
	defer p.observed.Unlock()
	return p.state.build != 0 && p.observed.state.build() == p.state.build
}

// setLoss blocks the replica, or unblocks it if loss is nil.
func (p *primary) setLoss(loss *lossError) {
	switch before := p.loss.Swap(loss); {
	case loss != nil && (before == nil || before.Error() != loss.Error()):
		p.logger.Error("this replica does not serve, because its build would drop stored values", slog.Any("error", loss))
	case loss == nil && before != nil:
		p.logger.Info("this replica is ready again, because the saved state has no more values that its build would drop")
	}
}

// followFitness checks the saved state for as long as another build writes it, so that a standby is blocked before the
// primary stops.
func (p *primary) followFitness(ctx context.Context) error {
	for deadline.Sleep(ctx, recheckInterval) {
		if p.loss.Load() == nil && (p.isSavedByOwnBuild() || p.heldEpoch() != 0) {
			continue
		}
		if err := p.enter(ctx); err != nil {
			return err
		}
		var err error
		if !p.isActive() && !p.dirty {
			err = p.checkQuietly()
		}
		p.exit()
		// The whole state that follows a gap may not have arrived yet.  A replica that is not blocked fails only at its turn,
		// since the state may be readable again by then.
		if err != nil && err != errGap && p.loss.Load() != nil {
			return err
		}
	}
	return context.Cause(ctx)
}

// checkQuietly is checkSaved without the warnings of a restore, which would come once a second.
func (p *primary) checkQuietly() error {
	defer func(logger *slog.Logger) { p.state.logger = logger }(p.state.logger)
	p.state.logger = slog.New(slog.DiscardHandler)
	return p.checkSaved()
}
