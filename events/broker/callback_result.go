package broker

import (
	"errors"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// callbackResult says how the call of a callback has ended, for ordinary and durable ones alike.
type callbackResult int

const (
	callbackReturned callbackResult = iota
	callbackRaised
	// callbackLost means that the connection broke, and that the callback may have got the event.
	callbackLost
	// eventUnreadable means that the event cannot be encoded for the callback, or that its program
	// cannot decode it. Other events may succeed.
	eventUnreadable
	// callbackUnreachable means that its program or its object is gone, or takes no calls now.
	callbackUnreachable
	callbackLacksMethod
)

// failsAllEvents reports whether the call did not run, and no other event would have done better.
func (r callbackResult) failsAllEvents() bool {
	return r == callbackUnreachable || r == callbackLacksMethod
}

// resultOf classifies the error of a call.
func resultOf(err error) callbackResult {
	// The fence refuses only the first write of a request. Under TLS the proxy cannot tell that
	// nothing was sent, and reports an unknown outcome.
	if errors.Is(err, errFenced) {
		return callbackUnreachable
	}
	switch core.OutcomeOf(err) {
	case core.CallOK:
		return callbackReturned
	case core.CallException:
		return callbackRaised
	case core.CallUnknown:
		return callbackLost
	}
	if _, isTransport := errors.AsType[*core.TransportError](err); isTransport {
		return callbackUnreachable
	}
	if _, isLocal := errors.AsType[*core.LocalError](err); isLocal {
		if errors.Is(err, python.AttributeError) {
			return callbackLacksMethod
		}
		return eventUnreadable
	}
	// A decoder may raise any class, so the list is that of the other reasons for a refusal.
	if refusal, ok := errors.AsType[*python.Exception](err); ok && !isAboutServer(refusal) {
		return eventUnreadable
	}
	return callbackUnreachable
}

// isAboutServer reports whether a server has refused a call whatever its arguments were.
func isAboutServer(refusal *python.Exception) bool {
	isStopping := refusal.Is(python.CommunicationError) && !refusal.Is(python.ProtocolError)
	lacksObject := refusal.Is(python.DaemonError)
	return isStopping || isOverload(refusal) || lacksObject || refusal.Is(python.PermissionError)
}

// isOverload reports whether a server has refused a call because it has too many.
func isOverload(refusal *python.Exception) bool { return refusal.Class == "builtins.TimeoutError" }
