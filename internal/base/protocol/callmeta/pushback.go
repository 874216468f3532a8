package callmeta

import (
	"context"
	"time"
)

// WithPushback returns a context whose call fails with a [PushbackError] if its server offers
// pushback and has no free worker.
func WithPushback(ctx context.Context) context.Context {
	ctx, meta := Extend(ctx)
	meta.WantsPushback = true
	return ctx
}

// PushbackError is the error of a call that a busy server has rejected instead of queueing it.
type PushbackError struct {
	Err  error         // the server's exception
	Wait time.Duration // how long the call would probably have waited
	Step time.Duration // what each queued call of the method adds to Wait; 0 if the server does not know
	// RunsSameMethod says that only calls of the same method keep the server busy.
	RunsSameMethod bool
}

func (e *PushbackError) Error() string { return e.Err.Error() }

func (e *PushbackError) Unwrap() error { return e.Err }
