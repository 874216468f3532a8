package memberstats

import "context"

// Replica is what a replica of a Go object says about itself.
type Replica struct {
	Build string `pyro:"build" json:"build"`
	Mode  string `pyro:"mode" json:"mode"` // "active" or "primary"
	// Disagreement says how its answers differ from those of another replica, or is empty.
	Disagreement string `pyro:"disagreement" json:"disagreement"`
}

type replicaKey struct{}

// WithReplica returns a context for naming.Serve, whose reports then include the current description.
func WithReplica(ctx context.Context, current func() Replica) context.Context {
	return context.WithValue(ctx, replicaKey{}, current)
}

// ReplicaFrom returns the description of the context's replica, or the zero value if it has none.
func ReplicaFrom(ctx context.Context) Replica {
	if current, ok := ctx.Value(replicaKey{}).(func() Replica); ok {
		return current()
	}
	return Replica{}
}
