package core

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/traceback"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/memberstats"
)

// Observer receives the events of proxies and daemons, for metrics; package metrics has one for
// Prometheus.  One observer may serve any number of them, but use separate ones for clients and
// servers.
//
// Its methods are called concurrently on the path of every call.  They must be fast, and must
// neither block nor panic.
type Observer interface {
	// Method returns the observer of one method of an object.  The result is cached: a daemon asks
	// when an object is registered, and a proxy at the first call of a method.
	//
	// Besides method names, method may be "__getattr__" or "__setattr__" for attributes,
	// "__batch__" for a batch, and "" for any method or object that the daemon does not have.
	Method(object, method string) CallObserver
	// ObserveConn receives the events of connections.
	ObserveConn(e ConnEvent)
}

// CallObserver observes the calls of one method.
type CallObserver interface {
	ObserveCall(o Observation)
}

// Observation is a call that has ended.
type Observation struct {
	// Took is the latency.  In a proxy it runs from the start of the call until the result is
	// stored; in a daemon, from reading the request until the reply is ready to be sent.
	Took    time.Duration
	Outcome CallOutcome
	// Sent and Received are the bytes of the call's messages that were transferred, or prepared for
	// sending.  The header of a message that several calls share is not counted.
	Sent, Received int
}

// CallOutcome says what is known of a call (CORBA 3.0, 23.2.6: completed no, maybe, yes).
type CallOutcome uint8

// The outcomes of calls.
const (
	CallOK          CallOutcome = iota // answered with a result, or oneway and sent
	CallException                      // answered with an exception, which may be the ACL's denial, or with a result that could not be read
	CallNotExecuted                    // the method surely did not run: nothing was sent, or the server says so
	CallUnknown                        // sent, and no answer came: the method may have run
)

// String returns "ok", "executed", "not executed" or "unknown".
func (o CallOutcome) String() string {
	switch o {
	case CallOK:
		return "ok"
	case CallException:
		return "executed"
	case CallNotExecuted:
		return "not executed"
	case CallUnknown:
		return "unknown"
	}
	return fmt.Sprintf("CallOutcome(%d)", uint8(o))
}

// ConnEvent is what happens to a connection.
type ConnEvent uint8

// The events of connections.  Each ConnOpened is followed by one ConnClosed; ConnFailed and
// ConnRefused concern connections that never opened.  Only daemons report the last three, in
// addition to ConnOpened and ConnClosed.
const (
	ConnOpened      ConnEvent = iota // the handshake is done
	ConnClosed                       // the connection has ended
	ConnFailed                       // the connect or the handshake failed
	ConnRefused                      // the daemon has its MaxConnections already
	ConnPlainOpened                  // the client does not use TLS
	ConnPlainClosed                  // a connection without TLS has ended
	ConnSlowed                       // the client is throttled at a limit of [DaemonOptions]
)

// OutcomeOf classifies the error of a call that was made through a [Proxy], the proxy of an object
// group, or a client of package events.  Any other error is CallUnknown.
func OutcomeOf(err error) CallOutcome {
	if err == nil {
		return CallOK
	}
	// The outermost error counts.  Exceptions are checked last, because the cause of a transport
	// error or a local error may be one.
	if e, ok := errors.AsType[outcomeError](err); ok {
		return e.CallOutcome()
	}
	if e, ok := errors.AsType[*python.Exception](err); ok {
		if errcode.Of(e).IsGivenUp() {
			return CallUnknown
		}
		return eitherOr(e.NotExecuted, CallNotExecuted, CallException)
	}
	return eitherOr(errors.Is(err, ErrClosed), CallNotExecuted, CallUnknown)
}

// outcomeError is an error that knows the outcome of its call, such as a *failover.CallError.
type outcomeError interface {
	error
	CallOutcome() CallOutcome
}

// CallOutcome is what [OutcomeOf] returns for the error.
func (e *TransportError) CallOutcome() CallOutcome {
	return eitherOr(e.Written, CallUnknown, CallNotExecuted)
}

// CallOutcome is what [OutcomeOf] returns for the error.
func (e *LocalError) CallOutcome() CallOutcome {
	return eitherOr(e.Executed, CallException, CallNotExecuted)
}

func eitherOr(is bool, a, b CallOutcome) CallOutcome {
	if is {
		return a
	}
	return b
}

// callKinds holds the observers of attribute reads and writes, batches, and unknown methods.
type callKinds struct{ read, write, batch, unknown CallObserver }

// observation collects the measurements of a served call.  A nil observation ignores all calls of
// its methods.
type observation struct {
	by        CallObserver
	start     time.Time
	received  int
	outcome   CallOutcome
	metered   memberstats.Call
	err       error // the call's exception, or nil
	discarded bool  // the call is not reported
}

// detach returns a copy of o for a call that continues asynchronously.
func (o *observation) detach() *observation {
	if o == nil {
		return nil
	}
	own := *o
	o.metered = memberstats.Call{}
	return &own
}

// of sets the observer that gets the report.
func (o *observation) of(by CallObserver) {
	if o != nil {
		o.by = by
	}
}

// ends sets the outcome, which is CallOK by default.
func (o *observation) ends(outcome CallOutcome) {
	if o != nil {
		o.outcome = outcome
	}
}

// report tells the observer that the call has ended.
func (o *observation) report(sent int) {
	if o != nil && !o.discarded {
		took := time.Since(o.start)
		o.metered.End(took, o.outcome == CallNotExecuted, o.err)
		o.by.ObserveCall(Observation{Took: took, Outcome: o.outcome, Sent: sent, Received: o.received})
	}
}

// discard leaves the call out of the metrics and of the member's statistics.
func (o *observation) discard() {
	if o != nil {
		o.discarded = true
		o.metered.Discard()
	}
}

// callerGaveUp keeps the error of a canceled method out of the member's statistics.
func (o *observation) callerGaveUp() {
	if o != nil {
		o.metered.Abandon(time.Since(o.start))
	}
}

// meter starts measuring the call, if its object is the member of a group.
func (o *observation) meter(call context.Context) {
	if o == nil {
		return
	}
	if by, ok := o.by.(interface{ Meter() *memberstats.Meter }); ok && by.Meter() != nil {
		deadline, _ := call.Deadline()
		o.metered = by.Meter().Begin(o.start, deadline)
	}
}

// fails records the exception of a call to object.  An ACL denial of that call says nothing about
// the member's health, so it is counted only for the service.
func (o *observation) fails(object string, e *python.Exception) {
	if o == nil {
		return
	}
	o.outcome, o.err = CallException, e
	// A denial names its object only in its text.
	if e.Is(python.PermissionError) && strings.Contains(e.Text(), " may not call:"+object+".") {
		o.metered.Deny()
	}
}

// failsWith is like fails, for the error of a method.  A call that was refused with [Unavailable] counts
// as one that raised, because the status takes calls that were not executed for an overload.
func (o *observation) failsWith(object string, err error) {
	if unavailable, ok := errcode.AsUnavailable(err); ok {
		o.fails(object, unavailable.Counted())
		return
	}
	o.fails(object, traceback.Exception(err))
}

var errGoexit = errors.New("the method has called runtime.Goexit")

// abandon, when deferred, ends the measurement of a call that was never reported.
func (o *observation) abandon() { o.metered.End(0, false, errGoexit) }
