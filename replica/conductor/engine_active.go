package conductor

import (
	"context"
	"errors"
)

// newActive returns the engine of [ModeActive].
func newActive(a *assignment) engine {
	t, _ := a.topic()
	return activeEngine{newConductor(a.ctx, a.Service, &t, a.until)}
}

type activeEngine struct{ *conductor }

func (e activeEngine) run() error {
	e.conductor.run()
	return nil
}

func (activeEngine) setMembers(context.Context, []endpoint)    {}
func (activeEngine) save(context.Context) (*checkpoint, error) { return nil, errors.ErrUnsupported }
func (activeEngine) skip(context.Context) (string, error)      { return "", errors.ErrUnsupported }
func (activeEngine) seal(context.Context) (*checkpoint, error) { return nil, errors.ErrUnsupported }
