// Package lostname lets a new client wait for a name whose only server has just lost its lease.
//
// Such a server may only be busy, as a Python one is while a method holds the GIL, and it joins
// again when it can.  A node answers with the usual error for an unknown name, so that earlier
// clients behave as before, and adds an attribute that says that the name may return.
package lostname

import (
	"context"
	"errors"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/internal/wait/deadline"
)

// attribute is true in the exception for a name that may return.  _codec/_codes.py has it too.
const attribute = "_pyroMayReturn"

// pause is the time between two lookups of a client that waits.
const pause = 250 * time.Millisecond

// Error returns the exception for a name that may return.
func Error(name string) error {
	e := errcode.UnknownName.New("%s", name)
	e.Attributes[attribute] = true
	return e
}

// Is reports whether err says that a name is unknown, but may return.
func Is(err error) bool {
	e, ok := errors.AsType[*python.Exception](err)
	return ok && e.Attributes[attribute] == true
}

// Await calls lookUp, and retries while the name may return.  If ctx ends first, Await returns the
// unknown-name error.
func Await(ctx context.Context, lookUp func() error) error {
	err := lookUp()
	for Is(err) && deadline.Sleep(ctx, pause) {
		next := lookUp()
		if next != nil && hasEnded(ctx) { // the lookup was cut short, and its error would hide the cause
			break
		}
		err = next
	}
	return err
}

// hasEnded reports whether ctx is done or past its deadline.  A socket's timer may fire before the
// context's timer, so ctx.Err alone is not enough.
func hasEnded(ctx context.Context) bool {
	end, bounded := ctx.Deadline()
	return ctx.Err() != nil || (bounded && !time.Now().Before(end))
}
