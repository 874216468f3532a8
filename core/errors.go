package core

import (
	"context"
	"errors"
	"fmt"

	"github.com/pyro-cluster/pyro-cluster/core/internal/dial"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// The steps of a call that a TransportError names.
const (
	opResolve   = "resolve"
	opConnect   = "connect"
	opHandshake = "handshake"
	opSend      = "send request"
	opRead      = "read reply"
)

// errConnectTimeout is the cause of a context that ends with ConnectTimeout.
var errConnectTimeout = errors.New("ConnectTimeout")

// TransportError is a call that failed below the method: the name could not be resolved, the
// endpoint not be reached, the connection broke, the reply was no valid message, or the context
// ended.  Unwrap gives the cause; that of a failed "resolve" may be a *python.Exception of the name
// server, so look for a TransportError first.
type TransportError struct {
	Endpoint string // host:port, the path of a unix socket, or the URI that could not be resolved
	Op       string // what was being done: "resolve", "connect", "handshake", "send request", "read reply"
	// Written is set when any byte of the request may have reached the server: if not, the method
	// surely did not run.
	Written bool
	// CallID is set if Written is, and the server keeps the answer of the call: [Proxy.Resolve]
	// finds out what became of it.
	CallID CallID
	Err    error
}

func (e *TransportError) Error() string {
	return fmt.Sprintf("core: %s %s: %v", e.Op, e.Endpoint, e.Err)
}

// Unwrap returns the cause.
func (e *TransportError) Unwrap() error { return e.Err }

// Is makes it an exception of Pyro's classes, as which a Python program would see it: a
// [python.CommunicationError], unless the URI could not be resolved; a [python.TimeoutError] if the
// time was over; and a [python.ConnectionClosedError] if a connection that was ready for calls
// broke.  See also [ErrNotAdmitted].
func (e *TransportError) Is(target error) bool {
	class := python.CommunicationError
	switch {
	case target == ErrNotAdmitted:
		return (e.Op == opConnect || e.Op == opHandshake) && dial.IsFinal(e.Err)
	case e.Op == opResolve:
		return false // the cause says it
	case errors.Is(e.Err, context.DeadlineExceeded) || errors.Is(e.Err, errConnectTimeout):
		class = python.TimeoutError
	case e.Op != opConnect && e.Op != opHandshake && !errors.Is(e.Err, python.ProtocolError) && !errors.Is(e.Err, context.Canceled):
		class = python.ConnectionClosedError
	}
	return class.Is(target)
}

// LocalError is a mistake that was found on this side: a request that cannot be sent, an answer
// that cannot be read, or a result that does not fit into the variable for it.  Every server would
// be answered in the same way.  Unwrap gives the cause; that of a member which the object does not
// have is an AttributeError, as in Pyro.
type LocalError struct {
	// Executed is set when the server answered, and only its answer could not be read or stored.
	// If not, nothing of the request was sent.
	Executed bool
	Err      error
}

func (e *LocalError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *LocalError) Unwrap() error { return e.Err }

// executed makes an error of reading a result the one of its call.
func executed(err error) error { return &LocalError{Executed: true, Err: err} }

// unreadable is the error of a call whose answer came, but cannot be read: it is too large, or
// holds what no value here stands for.
func unreadable(err error) error {
	return &LocalError{Executed: true, Err: fmt.Errorf("core: the method ran, but its answer cannot be read: %w", err)}
}

// ErrClosed is returned by a Proxy or Daemon that was closed.
var ErrClosed = errors.New("core: closed")

// ErrNotAdmitted is what [errors.Is] finds in a [TransportError] of a connection for which trying
// again is of no use before somebody changes credentials, certificates or settings: a validator of
// package core/auth denies access, the server requires TLS or has none, or one side does not trust
// the certificate of the other.
var ErrNotAdmitted = errors.New("core: not admitted")

// Two causes of [ErrNotAdmitted], which [errors.Is] finds in the same errors.
var (
	// ErrAccessDenied means that the server rejected the client's credentials or address.
	ErrAccessDenied = dial.ErrAccessDenied
	// ErrTLSRequired means that the client connected without TLS to a server that requires it.
	ErrTLSRequired = dial.ErrTLSRequired
)
