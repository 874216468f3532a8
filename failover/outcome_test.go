package failover

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

func remote(c python.ExceptionClass, notExecuted bool, traceback ...string) error {
	return &python.Exception{Class: c, Args: []any{"text"}, NotExecuted: notExecuted, Traceback: traceback}
}

func transport(written bool, cause error) error {
	return &core.TransportError{Endpoint: "h:1", Op: "op", Written: written, Err: cause}
}

func local(executed bool, cause error) error {
	return &core.LocalError{Executed: executed, Err: cause}
}

func TestClassify(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name string
		err  error
		want class
	}{
		{"refused", transport(false, syscall.ECONNREFUSED), class{outcome: core.CallNotExecuted, retryable: true, fault: true}},
		{"reset before writing", transport(false, syscall.ECONNRESET), class{outcome: core.CallNotExecuted, retryable: true, fault: true}},
		{"reset after writing", transport(true, syscall.ECONNRESET), class{outcome: core.CallUnknown, retryable: true, fault: true}},
		{"end instead of a reply", transport(true, io.ErrUnexpectedEOF), class{outcome: core.CallUnknown, retryable: true, fault: true}},
		{"context ended before writing", transport(false, context.Canceled), class{outcome: core.CallNotExecuted, retryable: true, fault: true}},
		{"context ended after writing", transport(true, context.DeadlineExceeded), class{outcome: core.CallUnknown, retryable: true, fault: true}},
		{"reply too large", local(true, python.MessageTooLargeError), class{outcome: core.CallException, answered: true}},
		{"name server raised", transport(false, remote(python.NamingError, false, "line")), class{outcome: core.CallNotExecuted, retryable: true, fault: true}},
		{"name server's outcome", transport(false, &CallError{Outcome: core.CallUnknown, Err: io.EOF}), class{outcome: core.CallNotExecuted, retryable: true, fault: true}},
		{"wrapped", fmt.Errorf("x: %w", transport(false, io.EOF)), class{outcome: core.CallNotExecuted, retryable: true, fault: true}},
		{"joined", errors.Join(io.EOF, transport(false, io.EOF)), class{outcome: core.CallNotExecuted, retryable: true, fault: true}},
		{"draining", remote(python.ConnectionClosedError, true), class{outcome: core.CallNotExecuted, retryable: true, fault: true}},
		{"unknown object", remote(python.DaemonError, true), class{outcome: core.CallNotExecuted, retryable: true, fault: true}},
		{"remote connection closed", remote(python.ConnectionClosedError, false, "line"), class{outcome: core.CallUnknown, retryable: true, fault: true}},
		{"remote timeout", remote(python.TimeoutError, false), class{outcome: core.CallUnknown, retryable: true, fault: true}},
		{"remote communication", remote(python.CommunicationError, false), class{outcome: core.CallUnknown, retryable: true, fault: true}},
		{"server cannot send the result", remote(python.SerializeError, false, "line"), class{outcome: core.CallException, answered: true}},
		{"server cannot read the request", remote(python.SerializeError, true, "line"), class{outcome: core.CallNotExecuted}},
		{"server cannot read the request, ValueError", remote(python.ValueError, true), class{outcome: core.CallNotExecuted}},
		{"too late", remote("builtins.TimeoutError", true), class{outcome: core.CallNotExecuted, retryable: true, fault: true}},
		{"request too large", remote(python.MessageTooLargeError, true), class{outcome: core.CallNotExecuted}},
		{"no such member, found here", local(false, python.AttributeError.New("no x")), class{outcome: core.CallNotExecuted, missing: true}},
		{"argument that cannot be sent", local(false, errors.New("chan int")), class{outcome: core.CallNotExecuted}},
		{"argument that is too large", local(false, python.MessageTooLargeError), class{outcome: core.CallNotExecuted}},
		{"result that does not fit", local(true, errors.New("got str, want int")), class{outcome: core.CallException, answered: true}},
		{"result and what came after it", errors.Join(local(true, io.EOF), transport(false, io.EOF)), class{outcome: core.CallException, answered: true}},
		{"no such member, server says", remote(python.AttributeError, true), class{outcome: core.CallNotExecuted}},
		{"method raised AttributeError", remote(python.AttributeError, false, "line"), class{outcome: core.CallException, answered: true}},
		{"method raised ValueError", remote(python.ValueError, false), class{outcome: core.CallException, answered: true}},
		{"method raised own class", remote("bank.Overdrawn", false), class{outcome: core.CallException, answered: true}},
		{"naming error", remote(python.NamingError, false), class{outcome: core.CallException, answered: true}},
		{"closed", core.ErrClosed, class{outcome: core.CallNotExecuted, retryable: true}},
		{"context of somebody else", context.Canceled, class{outcome: core.CallUnknown}},
		{"another's error", errors.New("x"), class{outcome: core.CallUnknown}},
		{"call error, unknown", &CallError{Outcome: core.CallUnknown, Err: transport(false, io.EOF)}, class{outcome: core.CallUnknown}},
		{"call error, not executed", &CallError{Outcome: core.CallNotExecuted, Err: transport(true, io.EOF)}, class{outcome: core.CallNotExecuted}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			if got := classify(tt.err); got != tt.want {
				t.Errorf("classify(%v):\n got %+v\nwant %+v", tt.err, got, tt.want)
			}
			want := tt.want.outcome
			if _, raised := tt.err.(*python.Exception); raised && want == core.CallUnknown {
				want = core.CallException // the method raised it; how far it had come is another question
			}
			if got := core.OutcomeOf(tt.err); got != want {
				t.Errorf("OutcomeOf(%v): got %v, want %v", tt.err, got, want)
			}
		})
	}
}

func TestClassifyConnect(t *testing.T) {
	t.Parallel()
	retryable := class{outcome: core.CallNotExecuted, retryable: true, fault: true}
	tests := []struct {
		name string
		err  error
		want class
	}{
		{"refused", transport(false, syscall.ECONNREFUSED), retryable},
		{"no members", transport(false, python.PyroError), retryable},
		{"mistake in the options", local(false, errors.New("core: unknown serializer")), class{outcome: core.CallNotExecuted}},
		{"silent", transport(true, context.DeadlineExceeded), retryable},
		{"not admitted", notAdmitted, class{outcome: core.CallNotExecuted, retryable: true, fault: true, unauthorized: true}},
	}
	for _, tt := range tests {
		if got := classifyConnect(tt.err); got != tt.want {
			t.Errorf("%s: classifyConnect(%v):\n got %+v\nwant %+v", tt.name, tt.err, got, tt.want)
		}
	}
}

func TestText(t *testing.T) {
	t.Parallel()
	err := &CallError{Group: "bank", Method: "deposit", Outcome: core.CallNotExecuted, Attempts: 3, Err: io.EOF}
	for _, tt := range []struct{ got, want string }{
		{err.Error(), "failover: call deposit of bank: not executed after 3 attempts: EOF"},
		{(&CallError{Group: "b", Method: "m", Outcome: core.CallUnknown, Attempts: 1, Err: io.EOF}).Error(), "failover: call m of b: unknown after 1 attempt: EOF"},
		{core.CallException.String(), "executed"},
		{core.CallOutcome(9).String(), "CallOutcome(9)"},
	} {
		if tt.got != tt.want {
			t.Errorf("got %q, want %q", tt.got, tt.want)
		}
	}
	if !errors.Is(err, io.EOF) {
		t.Errorf("errors.Is(%v, io.EOF): got false", err)
	}
}

func TestErrorNamesTimeout(t *testing.T) {
	t.Parallel()
	for want, tt := range map[string]struct {
		contract expose.Contract
		own      time.Duration // the timeout of the caller's context
	}{
		"(the timeout is 10s)":   {expose.Plain, 0},
		"(the timeout is 2.5s)":  {expose.Plain, 2500 * time.Millisecond},
		"(the timeout is 200ms)": {expose.ReadOnly.Within(200 * time.Millisecond), 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx := t.Context()
			if tt.own > 0 {
				var cancel context.CancelFunc
				ctx, cancel = context.WithTimeout(ctx, tt.own)
				defer cancel()
			}
			err := groupOf(1, tt.contract, takes(time.Minute)).proxy(t, Options{}).Call(ctx, "work", nil)
			if !errors.Is(err, context.DeadlineExceeded) || !strings.HasSuffix(err.Error(), want) {
				t.Errorf("got %v, want it to end with %s", err, want)
			}
		})
	}
}
