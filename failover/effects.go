package failover

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/internal/sys/sockerr"
)

const (
	defaultMaxCrashes = 3
	// knownAliveFor is how long after an answer a member cannot have died unnoticed.  A dead process
	// closes its connections, and a machine does not restart that quickly.
	knownAliveFor = time.Second
)

// effects is what the failed attempts of a call may have done.  Every attempt is recorded here, and
// the outcome of a failed call comes from here alone.
type effects struct {
	unknown []*replica // members at which the method may have run
	crashed []*replica // members that died while they had the request
}

// record adds an attempt that was sent to r at the given time, and has ended with that outcome and
// error.  Recording it again changes nothing.
func (e *effects) record(r *replica, sent int64, outcome core.CallOutcome, err error) {
	if outcome != core.CallUnknown {
		return
	}
	if !slices.Contains(e.unknown, r) {
		e.unknown = append(e.unknown, r)
	}
	if !slices.Contains(e.crashed, r) && r.hasCrashed(sent, err) {
		e.crashed = append(e.crashed, r)
	}
}

func (e *effects) mayHaveRun() bool { return len(e.unknown) > 0 }

// outcome returns the outcome of a call that ends without a reply.
func (e *effects) outcome() core.CallOutcome {
	if e.mayHaveRun() {
		return core.CallUnknown
	}
	return core.CallNotExecuted
}

// hasCrashed reports whether err shows that r was alive when a request was sent, and then ended
// without notice.
func (r *replica) hasCrashed(sent int64, err error) bool {
	if !isDisconnect(err) || errors.Is(err, errcode.ErrNoCrash) || r.retired.Load() {
		return false
	}
	// An orderly end means that the process has read the request, since unread bytes cause a reset.
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return true
	}
	isReset := sockerr.IsReset(err) || sockerr.IsBrokenPipe(err) || sockerr.IsAborted(err)
	return isReset && r.wasAliveSince(sent-int64(knownAliveFor))
}

// mayRiskMember reports whether a request that has ended that many members may go to another.
func (o *Options) mayRiskMember(crashes int) bool { return o.MaxCrashes < 0 || crashes < o.MaxCrashes }

// crashError returns why the call must be given up, or nil if it may go on.
func (c *call) crashError() error {
	if c.p.opts.mayRiskMember(len(c.crashed)) {
		return nil
	}
	members := make([]string, len(c.crashed))
	for i, r := range c.crashed {
		members[i] = address(r.uri)
	}
	return fmt.Errorf("the request may have ended %s, so no other member gets it (MaxCrashes is %d): %w",
		strings.Join(members, " and "), c.p.opts.MaxCrashes, c.last)
}
