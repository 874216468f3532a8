package errcode

import (
	"errors"
	"strings"
)

// The codes of refused handshakes.
const (
	AccessDenied       Code = "access_denied"
	TLSRequired        Code = "tls_required"
	ShuttingDown       Code = "shutting_down"
	TooManyConnections Code = "too_many_connections"
	UnknownObject      Code = "unknown_object"
)

// The reasons that go with those codes.  Details may follow after a colon.
const (
	ReasonDenied        = "access denied"
	ReasonNoTLS         = "this server requires TLS (SSL)"
	ReasonDraining      = "server is shutting down"
	ReasonFull          = "no free workers, increase server threadpool size"
	ReasonUnknownObject = "unknown object"
)

var refusals = map[string]Code{
	ReasonDenied:        AccessDenied,
	ReasonNoTLS:         TLSRequired,
	ReasonDraining:      ShuttingDown,
	ReasonFull:          TooManyConnections,
	ReasonUnknownObject: UnknownObject,
}

// OfReason returns the code for the reason of a refused handshake.
// Stock servers send only that text, so the reasons must not change.
func OfReason(reason string) Code {
	reason, _, _ = strings.Cut(reason, ": ")
	return refusals[reason]
}

// OfRefusal reports whether err wraps a refused handshake, and returns its code.
func OfRefusal(err error) (code Code, refused bool) {
	e, ok := errors.AsType[refusal](err)
	if !ok {
		return "", false
	}
	return e.RefusalCode(), true
}

type refusal interface {
	error
	RefusalCode() Code
}
