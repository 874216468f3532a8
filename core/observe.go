package core

import (
	"errors"
	"fmt"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// Observer is told what proxies and daemons do, for metrics (package metrics has one for
// Prometheus).  One observer may serve any number of them; whoever observes calls and connections
// of both sides should have one for each side.
//
// Its methods are called by many goroutines at once, on the way of every call: they must be quick,
// wait for nothing, and not panic.
type Observer interface {
	// Method returns who observes the calls of a method of an object.  The answer is kept, so that
	// a call costs no search: a daemon asks when an object is registered, a proxy at the first call
	// of a method.
	//
	// Beside names of methods these occur: "__getattr__" and "__setattr__" for attributes,
	// "__batch__" for calls that a client sent in one message, and "" for a method, or an object,
	// that the daemon does not have, whatever name the client gave.
	Method(object, method string) CallObserver
	// ObserveConn is told what became of a connection.
	ObserveConn(e ConnEvent)
}

// CallObserver observes the calls of one method.
type CallObserver interface {
	ObserveCall(o Observation)
}

// Observation is a call that has ended.
type Observation struct {
	// Took is the time from when a proxy was asked for a call, or a daemon had read a request,
	// until the result was stored, or the reply was ready to be sent.
	Took    time.Duration
	Outcome CallOutcome
	// Sent and Received are the bytes of the call's messages as far as they were transferred, or
	// made ready to be sent. The header of a message that several calls share belongs to none.
	Sent, Received int
}

// CallOutcome says what is known of a call (CORBA 3.0, 23.2.6: completed no, maybe, yes).
type CallOutcome uint8

// The outcomes of calls.
const (
	CallOK          CallOutcome = iota // answered with a result, or oneway and sent
	CallException                      // answered with an exception, or with a result that was not taken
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
// ConnRefused concern connections that never got so far.  The last three come beside ConnOpened and
// ConnClosed, from daemons alone.
const (
	ConnOpened      ConnEvent = iota // the handshake is done
	ConnClosed                       // it has ended
	ConnFailed                       // it could not be made, or the handshake failed
	ConnRefused                      // the daemon has its MaxConnections already
	ConnPlainOpened                  // the client does not use TLS
	ConnPlainClosed                  // one of those has ended
	ConnSlowed                       // it waits, since its client has reached a limit of [DaemonOptions]
)

// OutcomeOf returns the outcome of a call from its error, which a [Proxy], the proxy of an object
// group or a client of package events has returned.  An error of another origin is CallUnknown.
func OutcomeOf(err error) CallOutcome {
	if err == nil {
		return CallOK
	}
	// The outermost error counts.  What made a transport fail, or an error local, may look like an
	// exception: that comes last.
	if e, ok := errors.AsType[outcomeError](err); ok {
		return e.CallOutcome()
	}
	if e, ok := errors.AsType[*python.Exception](err); ok {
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

// observation is a served call in the making.  Its methods do nothing with nil, which is that of a
// call that nobody observes.
type observation struct {
	by       CallObserver
	start    time.Time
	received int
	outcome  CallOutcome
}

// detach returns the observation of a call that goes on beside the connection.
func (o *observation) detach() *observation {
	if o == nil {
		return nil
	}
	own := *o
	return &own
}

// of says whose call it is.
func (o *observation) of(by CallObserver) {
	if o != nil {
		o.by = by
	}
}

// ends says how the call ends, unless that is CallOK.
func (o *observation) ends(outcome CallOutcome) {
	if o != nil {
		o.outcome = outcome
	}
}

// report tells the observer that the call has ended.
func (o *observation) report(sent int) {
	if o != nil {
		o.by.ObserveCall(Observation{Took: time.Since(o.start), Outcome: o.outcome, Sent: sent, Received: o.received})
	}
}
