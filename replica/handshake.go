package replica

import (
	"context"
	"errors"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/builds"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/servedcall"
)

// handshakePatience is how long a handshake waits for a takeover.  It is shorter than the timeout of a probe, which nodes
// of 0.10 do not mark.
const handshakePatience = 500 * time.Millisecond

type validator = func(ctx context.Context, handshake any) (any, error)

// admitting wraps a daemon's validator, which may be nil, so that clients connect only to a replica that takes calls.  The
// sender of a one-way call would not learn that the call was refused, but it notices a refused connection.  Only
// stock clients also get in during a takeover.  If that takeover fails, their waiting one-way calls are lost.
func admitting(e engine, validate validator) validator {
	return func(ctx context.Context, handshake any) (any, error) {
		if !admits(ctx, e) {
			return nil, refusalOf(e.standing())
		}
		if validate == nil {
			return "hello", nil // Pyro's default answer
		}
		return validate(ctx, handshake)
	}
}

func admits(ctx context.Context, e engine) bool {
	has := func(annotation string) bool {
		_, ok := core.CallInfoFrom(ctx).Annotations[annotation]
		return ok
	}
	if has(servedcall.ProbeAnnotation) || e.standing().Build == "" {
		return true
	}
	waiting, cancel := context.WithTimeout(ctx, handshakePatience)
	defer cancel()
	err := e.admit(waiting)
	// A stock client would not try again, or behind a node not for long.  So its calls wait for the takeover instead.
	isStock := !has(servedcall.AbilitiesAnnotation) || has(servedcall.ForwardedAnnotation)
	return err == nil || (isStock && err == context.DeadlineExceeded)
}

// refusalOf returns the reason for a client, which is not yet authenticated and so gets no details.  Clients of all releases
// try again after its first part, and the nodes take that as a sign of life.
func refusalOf(s builds.Standing) error {
	if s.IsBlocked() {
		return errors.New(errcode.ReasonFull + `: this replica is blocked, and "pyro-cluster status" says why`)
	}
	return errors.New(errcode.ReasonFull + ": this replica is a standby")
}
