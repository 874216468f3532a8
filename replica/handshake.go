package replica

import (
	"context"
	"fmt"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/servedcall"
)

// How long a handshake waits for a takeover.
const (
	// nativePatience is for the clients of this project, which try again.  It is shorter than the timeout of a probe, which
	// nodes of 0.10 do not mark.
	nativePatience = 500 * time.Millisecond
	stockPatience  = 8 * time.Second // shorter than a daemon's default timeout for the handshake
)

type validator = func(ctx context.Context, handshake any) (any, error)

// admitting wraps a daemon's validator, which may be nil, so that clients connect only to a replica that takes calls.  The
// sender of a one-way call would not learn that the call was refused, but it notices a refused connection.
func admitting(e engine, validate validator) validator {
	return func(ctx context.Context, handshake any) (any, error) {
		if err := awaitAdmission(ctx, e); err != nil {
			// Clients of all releases try again after this reason, and the nodes take it as a sign of life.
			return nil, fmt.Errorf("%s: this replica does not serve: %v", errcode.ReasonFull, err)
		}
		if validate == nil {
			return "hello", nil // Pyro's default answer
		}
		return validate(ctx, handshake)
	}
}

func awaitAdmission(ctx context.Context, e engine) error {
	annotations := core.CallInfoFrom(ctx).Annotations
	if _, isProbe := annotations[servedcall.ProbeAnnotation]; isProbe || e.standing().Build == "" {
		return nil
	}
	patience := stockPatience
	if _, isNative := annotations[servedcall.AbilitiesAnnotation]; isNative {
		patience = nativePatience
	}
	ctx, cancel := context.WithTimeoutCause(ctx, patience, errTakingOver)
	defer cancel()
	return e.admit(ctx)
}
