package failover

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/outcomes"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// maxReporting bounds one run of [Proxy.keepReporting].  The next failure starts another.
const maxReporting = time.Minute

// countFailure counts a failed call by its error class, for the cluster's status.  The counts are
// sent with the next request for the member list.
func (p *Proxy) countFailure(err error) {
	class, isUnreadable := reportedClass(err)
	if class == "" {
		return
	}
	p.failures.Add(class, isUnreadable)
	if p.failures.AwaitRequest() && p.isReporting.CompareAndSwap(false, true) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.backgroundLocked(maxReporting, p.keepReporting)
	}
}

// keepReporting fetches the member list until the failures have been reported.  Without it, they
// would wait for the proxy's next call.
func (p *Proxy) keepReporting(ctx context.Context) {
	defer p.isReporting.Store(false)
	for deadline.Sleep(ctx, outcomes.ReportInterval) && p.failures.AwaitRequest() {
		p.startFetch()
	}
}

// reportedClass returns the exception class that a Python caller would see for err.  It is empty if
// the method raised the exception or was unavailable, because the server counts that, and if the caller
// canceled the call.
func reportedClass(err error) (class string, isUnreadable bool) {
	if errors.Is(err, core.ErrClosed) || isWithdrawn(err) || refusalIn(err) != nil {
		return "", false
	}
	switch e := outermost(err).(type) {
	case *python.Exception:
		if !e.NotExecuted && !errcode.IsDenial(e) {
			return "", false
		}
		return string(e.Class), false
	case *core.LocalError:
		if cause, ok := errors.AsType[*python.Exception](e.Err); ok {
			return string(cause.Class), e.Executed
		}
		return string(python.SerializeError), e.Executed
	}
	switch {
	case errors.Is(err, core.ErrAccessDenied):
		return outcomes.Denied, false
	case core.OutcomeOf(err) == core.CallNotExecuted:
		return outcomes.NotExecuted, false
	}
	return outcomes.OutcomeUnknown, false
}

// isWithdrawn reports whether a call was canceled before any attempt had failed by itself.  After such a
// failure the cancellation is probably the caller's timeout.
func isWithdrawn(err error) bool {
	if !errors.Is(err, context.Canceled) {
		return false
	}
	failed, ok := errors.AsType[*CallError](err)
	return !ok || !slices.ContainsFunc(failed.Tries, func(t Try) bool { return t.Err != nil && !errors.Is(t.Err, context.Canceled) })
}
