package core

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
)

// TestExceptionHierarchy is Pyro5's errors.py.
func TestExceptionHierarchy(t *testing.T) {
	t.Parallel()
	above := map[python.ExceptionClass][]python.ExceptionClass{
		python.PyroError:             nil,
		python.CommunicationError:    {python.PyroError},
		python.ConnectionClosedError: {python.CommunicationError, python.PyroError},
		python.TimeoutError:          {python.CommunicationError, python.PyroError},
		python.ProtocolError:         {python.CommunicationError, python.PyroError},
		python.MessageTooLargeError:  {python.ProtocolError, python.CommunicationError, python.PyroError},
		python.SerializeError:        {python.ProtocolError, python.CommunicationError, python.PyroError},
		python.NamingError:           {python.PyroError},
		python.DaemonError:           {python.PyroError},
		python.SecurityError:         {python.PyroError},
		python.ValueError:            nil,
	}
	for class, supers := range above {
		is := map[python.ExceptionClass]bool{class: true}
		for _, super := range supers {
			is[super] = true
		}
		for other := range above {
			for _, err := range []error{class, class.New("x"), fmt.Errorf("wrapped: %w", class.New("x"))} {
				if got := errors.Is(err, other); got != is[other] {
					t.Errorf("%T of %s is %s: got %v, want %v", err, class, other, got, is[other])
				}
			}
		}
	}
}

func TestRefusalCauses(t *testing.T) {
	t.Parallel()
	for reason, want := range map[string]error{
		errcode.ReasonDenied:                     ErrAccessDenied,
		errcode.ReasonDenied + ": token expired": ErrAccessDenied,
		errcode.ReasonNoTLS:                      ErrTLSRequired,
		errcode.ReasonFull:                       nil,
	} {
		d := serve(t, DaemonOptions{ValidateHandshake: func(context.Context, any) (any, error) { return nil, errors.New(reason) }})
		p := NewProxy(d.URI(daemonID), ProxyOptions{})
		err := p.Ping(t.Context())
		p.Close()
		for _, cause := range []error{ErrAccessDenied, ErrTLSRequired} {
			if got := errors.Is(err, cause); got != (cause == want) {
				t.Errorf("errors.Is(%v, %v) = %t", err, cause, got)
			}
		}
		if got := errors.Is(err, ErrNotAdmitted); got != (want != nil) {
			t.Errorf("errors.Is(%v, ErrNotAdmitted) = %t", err, got)
		}
	}
}
