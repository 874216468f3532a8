package dial

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
)

// Refusals that errors.Is finds in a [RefusedError].  Package core exports them.
var (
	ErrAccessDenied = errors.New("core: " + errcode.ReasonDenied)
	ErrTLSRequired  = errors.New("core: " + errcode.ReasonNoTLS)
)

// IsFinal reports whether a failure to connect is permanent, until credentials, certificates or
// settings change.
func IsFinal(err error) bool {
	if e, ok := errors.AsType[*RefusedError](err); ok {
		return e.Final || e.Is(ErrAccessDenied) || e.Is(ErrTLSRequired)
	}
	// Package tls marks an alert from the peer only by this text.
	if e, ok := errors.AsType[*net.OpError](err); ok && e.Op == "remote error" {
		return true
	}
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	_, noTLS := errors.AsType[tls.RecordHeaderError](err)
	return untrusted || noTLS
}

// RefusedError is the answer of a server that refuses the handshake.
type RefusedError struct {
	Endpoint string
	Reason   string
	Code     errcode.Code // the code that the server sent, if any; see RefusalCode
	Final    bool         // the reason is known to be permanent
}

func (e *RefusedError) Error() string {
	// A replica that takes no calls poses as full, so that clients of all releases try again.  Its real cause follows.
	return "connection to " + e.Endpoint + " rejected: " + strings.TrimPrefix(e.Reason, errcode.ReasonFull+": ")
}

// RefusalCode returns the code that the server sent, or else derives one from Reason.
func (e *RefusedError) RefusalCode() errcode.Code { return cmp.Or(e.Code, errcode.OfReason(e.Reason)) }

// Is classifies the refusal by its code.
func (e *RefusedError) Is(target error) bool {
	switch target {
	case ErrAccessDenied:
		return e.RefusalCode() == errcode.AccessDenied
	case ErrTLSRequired:
		return e.RefusalCode() == errcode.TLSRequired
	}
	return python.CommunicationError.Is(target)
}

// RefusalAnnotations returns the annotations of a CONNECTFAIL with that reason.
func RefusalAnnotations(reason string) map[string][]byte {
	if code := errcode.OfReason(reason); code != "" {
		return map[string][]byte{wire.AnnotationErrorCode: []byte(code)}
	}
	return nil
}

// ErrSerializer48 returns the refusal for a Pyro4 client whose serializer is not accepted.
func ErrSerializer48(id uint8) error {
	id &^= python.Pyro4Only
	name, ok := map[uint8]string{4: "pickle", 5: "dill", 7: "cloudpickle"}[id]
	if !ok {
		name = "unknown"
	}
	hint := ""
	if ok {
		hint = ", or have the server accept pickles of plain data (server --accept-pickle, DaemonOptions.AcceptPickle)"
	}
	return &wire.Error{Class: python.SerializeError,
		Text: fmt.Sprintf("message used serializer that is not accepted: %d (%s); use serpent, json, marshal or msgpack%s", id, name, hint)}
}
