package namerules

import (
	"context"
	"errors"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// mayReturnAttribute is true in the exception for a name that may return.  _codec/_codes.py has it too.
const mayReturnAttribute = "_pyroMayReturn"

// lookupPause is the time between two lookups of a client that waits.
const lookupPause = 250 * time.Millisecond

// MayReturnError returns the exception for a name whose only server has just lost its lease.
//
// Such a server may only be busy, as a Python server is while a method holds the GIL, and it joins
// again when it can.  The exception is the usual one for an unknown name, so that earlier clients
// behave as before.  An added attribute tells newer clients that the name may return.
func MayReturnError(name string) error {
	e := errcode.UnknownName.New("%s", name)
	e.Attributes[mayReturnAttribute] = true
	return e
}

// MayReturn reports whether err says that a name is unknown, but may return.
func MayReturn(err error) bool {
	e, ok := errors.AsType[*python.Exception](err)
	return ok && e.Attributes[mayReturnAttribute] == true
}

// AwaitName calls lookUp, and retries while the name may return.  If ctx ends first, AwaitName returns the
// unknown-name error.
func AwaitName(ctx context.Context, lookUp func() error) error {
	err := lookUp()
	for MayReturn(err) && deadline.Sleep(ctx, lookupPause) {
		next := lookUp()
		if next != nil && deadline.HasEnded(ctx) { // the lookup was cut short, and its error would hide the cause
			break
		}
		err = next
	}
	return err
}
