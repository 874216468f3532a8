package conductor

import "context"

// newPrimary returns the engine of [ModePrimary].
func newPrimary(a *assignment) engine { return primaryEngine{newPrimaryEngine(a)} }

// primaryEngine converts saved states to the type that [engine] has.
type primaryEngine struct{ *primary }

func (e primaryEngine) save(ctx context.Context) (*checkpoint, error) {
	return asCheckpoint(e.primary.save(ctx))
}

func (e primaryEngine) seal(ctx context.Context) (*checkpoint, error) {
	return asCheckpoint(e.primary.seal(ctx))
}

func asCheckpoint(s *savedState, err error) (*checkpoint, error) {
	if s == nil {
		return nil, err
	}
	return &checkpoint{through: s.through, data: s.data}, err
}
