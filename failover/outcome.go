package failover

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
)

// CallError is the error of a call that failed on every member that was tried.  It wraps the last
// error, and the context's error if that ended the call.  An exception that the method raised is
// returned as a plain *python.Exception instead, and a mistake found before anything was sent is
// not wrapped either.
type CallError struct {
	Group    string
	Method   string
	Outcome  core.CallOutcome // CallNotExecuted or CallUnknown
	Attempts int              // 0 if no replica was known
	Tries    []Try            // the attempts and their results, see [Receipt]
	Err      error

	timeout    time.Duration // the call's timeout if that has ended it, or else 0
	mayBeCycle bool          // see [call.mayBeCycle]
}

// Error returns the method, the group, the outcome, the last error, and the timeout if that has
// ended the call.
func (e *CallError) Error() string {
	attempts := "attempts"
	if e.Attempts == 1 {
		attempts = "attempt"
	}
	text := fmt.Sprintf("failover: call %s of %s: %v after %d %s: %v", e.Method, e.Group, e.Outcome, e.Attempts, attempts, e.Err)
	if e.timeout > 0 {
		text += fmt.Sprintf(" (the timeout is %v)", e.timeout)
	}
	if e.mayBeCycle {
		text += "; a served method has made this call: look for objects that call each other in a cycle"
	}
	return text
}

// Unwrap returns the last error.
func (e *CallError) Unwrap() error { return e.Err }

// CallOutcome returns e.Outcome, for [core.OutcomeOf].
func (e *CallError) CallOutcome() core.CallOutcome { return e.Outcome }

// LogValue implements [slog.LogValuer], with all attempts.
func (e *CallError) LogValue() slog.Value {
	return slog.GroupValue(slog.String("group", e.Group), slog.String("method", e.Method), slog.String("outcome", e.Outcome.String()),
		slog.Int("attempts", e.Attempts), slog.String("error", e.Err.Error()), logTries(e.Tries))
}

// class is what an error of one attempt means for the call and for the replica.
type class struct {
	outcome      core.CallOutcome
	retryable    bool // another replica may do better
	fault        bool // the error counts against the replica's health
	answered     bool // the server answered: the replica works
	unauthorized bool // the replica denied access, and would do so again
	overloaded   bool // the replica has shed the call
	unavailable  bool // the method has refused the call with core.Unavailable
	missing      bool // the replica lacks the method; one of another version may have it
}

// classify maps an error to its class (CORBA 3.0, 23.2.6).  The outermost error decides: a
// TransportError may wrap an exception of a name server, and a LocalError may wrap what looks like
// an exception, but the method raised neither.
func classify(err error) class {
	if err == nil {
		return class{outcome: core.CallOK, answered: true}
	}
	if _, ok := pushedBack(err); ok { // pushback is retryable, whatever exception it carries
		return class{outcome: core.CallNotExecuted, retryable: true}
	}
	switch e := outermost(err).(type) {
	case *CallError:
		// A nested group proxy has already made all retries.
		return class{outcome: e.Outcome}
	case *core.TransportError:
		return classifyTransport(e)
	case *python.Exception:
		return classifyRemote(e)
	case *core.LocalError:
		// A local error would be the same with every replica of that version.
		if e.Executed {
			return class{outcome: core.CallException, answered: true}
		}
		return class{outcome: core.CallNotExecuted, missing: errors.Is(e.Err, python.AttributeError) || errors.Is(e.Err, errcode.ErrSkipMember)}
	}
	if errors.Is(err, core.ErrClosed) {
		// The proxy of a member that left the group meanwhile.  Nothing was sent, and the replica
		// is not to blame.
		return class{outcome: core.CallNotExecuted, retryable: true}
	}
	// The error is not core's, so it is unknown what was sent.
	return class{outcome: core.CallUnknown}
}

// outermost returns the first error in err's tree that tells how a call failed; nil if there is
// none.
func outermost(err error) error {
	switch e := err.(type) {
	case *CallError, *core.TransportError, *python.Exception, *core.LocalError:
		return e
	case interface{ Unwrap() error }:
		return outermost(e.Unwrap())
	case interface{ Unwrap() []error }:
		for _, err := range e.Unwrap() {
			if found := outermost(err); found != nil {
				return found
			}
		}
	}
	return nil
}

// classifyTransport classifies a call without an answer.
func classifyTransport(e *core.TransportError) class {
	if !e.Written {
		// Not a byte of the request left, so no server can have run it: no connection, a refused
		// handshake, a connection found dead before writing, a context that ended before.
		return class{outcome: core.CallNotExecuted, retryable: true, fault: true, unauthorized: errors.Is(e, core.ErrNotAdmitted)}
	}
	// The request, or a part of it, left this machine; whether it arrived and ran cannot be known.
	return class{outcome: core.CallUnknown, retryable: true, fault: true}
}

// builtinTimeout is the exception class that a server of this project raises for a call that it
// cannot start in time.
const builtinTimeout python.ExceptionClass = "builtins.TimeoutError"

// isTooBusy reports whether a member has refused a call because it is overloaded, or could not start
// it in time.
func isTooBusy(err error) bool {
	return errors.Is(err, builtinTimeout) && classify(err).outcome == core.CallNotExecuted
}

// classifyRemote classifies an exception.
func classifyRemote(e *python.Exception) class {
	// Pyro reports an unsendable reply or an unreadable request as a CommunicationError, although
	// the connection is intact.
	lost := e.Is(python.CommunicationError) && !e.Is(python.ProtocolError)
	switch {
	case errcode.Of(e).IsGivenUp():
		return class{outcome: core.CallUnknown, answered: true}
	case e.NotExecuted && errcode.Of(e) == errcode.Unavailable:
		return class{outcome: core.CallNotExecuted, retryable: true, unavailable: true}
	case e.NotExecuted && errcode.Of(e) == errcode.Overloaded:
		return class{outcome: core.CallNotExecuted, retryable: true, overloaded: true}
	case e.NotExecuted:
		// If the server is draining, lacks the object or found the deadline expired, another one
		// may run the method.  An unknown method or an unreadable request would fail on every
		// replica.
		other := lost || e.Is(python.DaemonError) || e.Is(builtinTimeout)
		return class{outcome: core.CallNotExecuted, retryable: other, fault: other}
	case lost:
		// This includes ConnectionClosedError and TimeoutError.  The method, or the server on its
		// behalf, lost the connection to a dependency at an unknown point.  By Pyro's convention
		// the caller may try another server.
		return class{outcome: core.CallUnknown, retryable: true, fault: true}
	}
	// The method ran.  It raised the exception, or returned a value that the server cannot send.
	return class{outcome: core.CallException, answered: true}
}

// classifyConnect classifies an error of connecting to a replica, before the request was sent to
// it.
func classifyConnect(err error) class {
	result := classify(err)
	result.outcome = core.CallNotExecuted
	return result
}

// endOf returns why ctx ended: its error and its cause.
func endOf(ctx context.Context) error {
	return join(ctx.Err(), context.Cause(ctx))
}

// join wraps both the reason why the call ended, if any, and the error of its last attempt.
func join(ended, last error) error {
	switch {
	case ended == nil || errors.Is(last, ended):
		return last
	case last == nil:
		return ended
	}
	return fmt.Errorf("%w: %w", ended, last)
}

// isDisconnect reports whether the connection broke after the request had been sent.  A timeout
// does not count.
func isDisconnect(err error) bool {
	e, ok := outermost(err).(*core.TransportError)
	return ok && e.Written && !errors.Is(e, context.DeadlineExceeded) && !errors.Is(e, core.ErrSilent)
}
