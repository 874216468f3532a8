package core

import (
	"context"
	"errors"
	"fmt"

	"github.com/pyro-cluster/pyro-cluster/core/internal/dial"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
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

// TransportError is a failure below the method: the name could not be resolved, the endpoint was
// unreachable, the connection broke, the reply was malformed, or the context ended.  Unwrap returns
// the cause.  The cause of a failed "resolve" may be a *python.Exception of the name server, so
// check for a TransportError first.
type TransportError struct {
	Endpoint string // host:port, the path of a unix socket, or the URI that could not be resolved
	Op       string // what was being done: "resolve", "connect", "handshake", "send request", "read reply"
	// Written is set when any byte of the request may have reached the server: if not, the method
	// surely did not run.
	Written bool
	// CallID is the id to pass to [Proxy.Resolve].  It is set only if Written is true and the server
	// caches the reply.
	CallID CallID
	Err    error

	isNoCrash    bool // see errcode.ErrNoCrash
	keepsSession bool // see errcode.ErrSessionKept
}

func (e *TransportError) Error() string {
	return fmt.Sprintf("core: %s %s: %v", e.Op, e.Endpoint, e.Err)
}

// Unwrap returns the cause.
func (e *TransportError) Unwrap() error { return e.Err }

// Is matches the exception classes that a Python client would see: [python.CommunicationError],
// unless the URI could not be resolved; [python.TimeoutError] after a timeout; and
// [python.ConnectionClosedError] if an established connection broke.  See also [ErrNotAdmitted].
func (e *TransportError) Is(target error) bool {
	class := python.CommunicationError
	switch {
	case target == errcode.ErrNoCrash:
		return e.isNoCrash
	case target == errcode.ErrSessionKept:
		return e.keepsSession
	case target == ErrNotAdmitted:
		return (e.Op == opConnect || e.Op == opHandshake) && dial.IsFinal(e.Err)
	case e.Op == opResolve:
		return false // errors.Is goes on to match the cause
	case errors.Is(e.Err, context.DeadlineExceeded) || errors.Is(e.Err, errConnectTimeout):
		class = python.TimeoutError
	case e.Op != opConnect && e.Op != opHandshake && !errors.Is(e.Err, python.ProtocolError) && !errors.Is(e.Err, context.Canceled):
		class = python.ConnectionClosedError
	}
	return class.Is(target)
}

// LocalError is a failure in the client: a request that cannot be sent, a reply that cannot be
// read, or a result that does not fit into its variable.  Trying another server does not help.
// Unwrap returns the cause, which is an AttributeError if the object lacks the member, as in Pyro.
type LocalError struct {
	// Executed is set when the server answered, and only its answer could not be read or stored.
	// If not, nothing of the request was sent.
	Executed bool
	Err      error
}

func (e *LocalError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *LocalError) Unwrap() error { return e.Err }

// executed wraps an error of decoding a result.
func executed(err error) error { return &LocalError{Executed: true, Err: err} }

// unreadable wraps the error of a reply that arrived, but is too large or cannot be decoded.
func unreadable(err error) error {
	return &LocalError{Executed: true, Err: fmt.Errorf("core: the method ran, but its answer cannot be read: %w", err)}
}

// ErrClosed is returned by a Proxy or Daemon that was closed.
var ErrClosed = errors.New("core: closed")

// ErrNotAdmitted matches, with [errors.Is], the [TransportError] of a connect that will keep failing
// until credentials, certificates or settings change.  Either a validator of package core/auth
// denies access, the server requires TLS or has none, or one side does not trust the other's
// certificate.
var ErrNotAdmitted = errors.New("core: not admitted")

// Two causes of [ErrNotAdmitted], which [errors.Is] finds in the same errors.
var (
	// ErrAccessDenied means that the server rejected the client's credentials or address.
	ErrAccessDenied = dial.ErrAccessDenied
	// ErrTLSRequired means that the client connected without TLS to a server that requires it.
	ErrTLSRequired = dial.ErrTLSRequired
)
