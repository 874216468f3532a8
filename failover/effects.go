package failover

import (
	"errors"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
)

// effects is what the failed attempts of a call may have done.  Every attempt is recorded here, and
// the outcome of a failed call comes from here alone.
type effects struct {
	unknown   []*replica // members at which the method may have run
	crashes   []*crash   // members that died while they had the request
	stopped   []*replica // members that closed the connection after a drain notice, or otherwise did not crash
	witnesses []*witness
	raised    error // the latest exception of the method that did not end the call, or nil

	declined    []*replica // members that have declined the call, see decline.go
	lastDecline error      // the error of the latest of these
}

// recordDecline adds an attempt that r has declined with err.
func (e *effects) recordDecline(r *replica, err error) {
	e.lastDecline = err
	if !slices.Contains(e.declined, r) {
		e.declined = append(e.declined, r)
	}
	if classify(err).outcome == core.CallException {
		e.raised = err
	}
}

// record adds an attempt that was sent to r at the given time, and has ended with that outcome and
// error.  Recording it again changes nothing.
func (e *effects) record(p *Proxy, r *replica, sent int64, outcome core.CallOutcome, err error) {
	if outcome != core.CallUnknown {
		return
	}
	if !slices.Contains(e.unknown, r) {
		e.unknown = append(e.unknown, r)
	}
	if isDisconnect(err) && errors.Is(err, errcode.ErrNoCrash) && !slices.Contains(e.stopped, r) {
		e.stopped = append(e.stopped, r)
	}
	isCounted := slices.ContainsFunc(e.crashes, func(c *crash) bool { return c.member == r && !c.survived.Load() })
	if p.opts.MaxCrashes > 0 && !isCounted && r.mayHaveCrashed(sent, err) {
		e.crashes = append(e.crashes, p.probeCrash(r))
	}
}

func (e *effects) mayHaveRun() bool { return len(e.unknown) > 0 }

// correct returns the error for the caller of a call that has ended with err.  A call whose method
// has raised must not end as not executed, only because a later attempt was refused.
func (e *effects) correct(err error) error {
	if e.raised != nil && core.OutcomeOf(err) == core.CallNotExecuted {
		return e.raised
	}
	return err
}

// outcome returns the outcome of a call that ends without a reply.
func (e *effects) outcome() core.CallOutcome {
	if e.mayHaveRun() {
		return core.CallUnknown
	}
	return core.CallNotExecuted
}
