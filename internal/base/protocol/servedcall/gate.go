package servedcall

import "context"

// Gate decides which methods and attributes the client of one connection may use.  The daemon asks it
// before it makes an instance, takes a lock or runs an interceptor.  It does not ask about Pyro.Daemon.
type Gate interface {
	// Allows reports whether Check would return nil.  It is on the fast path of every call.
	Allows(object, member string) bool
	// Check returns the error for a call that must not run.
	Check(ctx context.Context, object, member string) error
}

// SetGateKey is the context key of the func(Gate) that [SetGate] calls.
type SetGateKey struct{}

// SetGate gives the connection of the handshake of ctx a gate.
func SetGate(ctx context.Context, g Gate) { ctx.Value(SetGateKey{}).(func(Gate))(g) }

// SkippableKey is the context key of the func() that [DeclareSkippable] calls.
type SkippableKey struct{}

// DeclareSkippable says that the validator of the handshake of ctx has run none of the program's code, which
// might hang the next time.  A health check then need not repeat the handshake.
func DeclareSkippable(ctx context.Context) { ctx.Value(SkippableKey{}).(func())() }
