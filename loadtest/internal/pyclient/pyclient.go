// Package pyclient makes the calls of a load test in a Python process, through the package
// pyro_cluster.
//
// The generator stays in Go, so that schedule, latencies and ledger are the same for all clients.
// This package never retries, so all retries that a caller sees are pyro_cluster's.
package pyclient

import (
	"bytes"
	"context"
	_ "embed"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/jsonext"
	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/pyproc"
)

//go:embed client.py
var source string

const (
	startTimeout = 30 * time.Second
	// grace is how long a call may outlast its deadline before the generator gives up on it.
	grace = 5 * time.Second
)

// Options configure a [Process].
type Options struct {
	Python    string   // the interpreter, which has pyro_cluster
	Env       []string // extra environment variables, as NAME=VALUE
	Secret    string   // the nodes' secret; empty uses the environment's, if any
	Nodes     []string // host:port of each node
	Name      string   // the object or group to call
	Asyncio   bool     // calls are tasks of one event loop; otherwise threads share a proxy
	Callers   int      // maximum number of calls in flight
	Timeout   time.Duration
	Contracts map[string]expose.Contract // keyed by method; only read-only and idempotent are used
}

// Error is the error of a call that got no reply from the object.
type Error struct {
	Client  string // the name of the process
	Outcome core.CallOutcome
	Kind    string // a word or two, such as the class of the exception
	Text    string
}

// Error implements error.
func (e *Error) Error() string { return fmt.Sprintf("%s: %s: %s", e.Client, e.Kind, e.Text) }

// CallOutcome is for [core.OutcomeOf].
func (e *Error) CallOutcome() core.CallOutcome { return e.Outcome }

type request struct {
	pyproc.Header
	Method      string          `json:"method"`
	Args        json.RawMessage `json:"args"`
	Correlation string          `json:"correlation,omitempty"`
	Digits      string          `json:"digits,omitempty"` // see [jsonext.Digits]
	WantResult  bool            `json:"want_result"`
}

type reply struct {
	pyproc.Header
	Outcome  string          `json:"outcome"` // ok, raised, not executed, unknown
	Result   json.RawMessage `json:"result"`
	Iterator bool            `json:"iterator"` // true if the result is an iterator
	Class    string          `json:"class"`
	Text     string          `json:"text"`
	Tries    []try           `json:"tries"`
}

// try is one attempt of a call.
type try struct {
	Host    string  `json:"host"`
	Port    int     `json:"port"`
	Socket  string  `json:"address"` // path of a Unix socket
	Seconds float64 `json:"seconds"`
	Outcome string  `json:"outcome"` // ok, failed, or open if the call ended first
}

var errAttempt = errors.New("the attempt failed")

// receipt returns the attempts as a Go proxy reports them.
func (r reply) receipt() failover.Receipt {
	var receipt failover.Receipt
	for _, t := range r.Tries {
		try := failover.Try{Member: python.URI{Host: t.Host, Port: t.Port, Socket: t.Socket}, Took: time.Duration(t.Seconds * float64(time.Second))}
		switch answered := r.Outcome == "ok" || r.Outcome == "raised"; {
		case t.Outcome == "open" && answered:
			try.Err = context.Canceled
		case t.Outcome != "ok":
			try.Err = errAttempt
		}
		receipt.Tries = append(receipt.Tries, try)
	}
	return receipt
}

// Process is a Python client.  It is safe for concurrent use.
type Process struct {
	name    string
	timeout time.Duration
	python  *pyproc.Process[reply]
	stderr  bytes.Buffer // may be read once the process has ended
}

// Start starts a client, and waits until it can make calls.  The caller calls Close.
func Start(ctx context.Context, name string, opts Options) (*Process, error) {
	marks := map[string]string{}
	for method, contract := range opts.Contracts {
		switch contract {
		case expose.ReadOnly:
			marks[method] = "read_only"
		case expose.Idempotent:
			marks[method] = "idempotent"
		}
	}
	settings, err := json.Marshal(map[string]any{
		"nodes": strings.Join(opts.Nodes, ","), "name": opts.Name, "asyncio": opts.Asyncio, "callers": opts.Callers,
		"timeout": opts.Timeout.Seconds(), "marks": marks,
	})
	if err != nil {
		return nil, err
	}
	p := &Process{name: name, timeout: opts.Timeout}
	cmd := exec.Command(opts.Python, "-B", "-c", source, string(settings))
	cmd.Env = append(cmd.Environ(), opts.Env...)
	cmd.Stderr = &p.stderr
	ready := make(chan reply, 1)
	p.python, err = pyproc.Start(cmd, io.Discard, func(r reply) { ready <- r })
	if err != nil {
		return nil, fmt.Errorf("start %s: %w", name, err)
	}
	// Send the secret on stdin, since other processes can see arguments and environment variables.
	_ = p.python.Tell(opts.Secret) // a string can always be encoded
	if _, err := p.await(ctx, ready, startTimeout); err != nil {
		p.Close()
		return nil, err
	}
	return p, nil
}

type correlationKey struct{}

// WithCorrelationID returns a context whose calls carry id, as [core.WithCorrelationID] does for
// calls from Go.
func WithCorrelationID(ctx context.Context, id [16]byte) context.Context {
	return context.WithValue(ctx, correlationKey{}, hex.EncodeToString(id[:]))
}

// Call calls a method, and stores its result in out unless out is nil.  Arguments and result must
// be JSON values.  The error is a [python.Exception] if the object raised one, and otherwise an
// [Error].  Call fills in the attempts of a receipt from [failover.WithReceipt].  If out is a
// [core.Raw], it gets no result; for an iterator it gets a placeholder Stream, which must not be
// read.
func (p *Process) Call(ctx context.Context, method string, out any, args ...any) error {
	raw, _ := out.(*core.Raw)
	q := request{Method: method, WantResult: out != nil && raw == nil}
	q.Correlation, _ = ctx.Value(correlationKey{}).(string)
	q.Digits = string(jsonext.Digits(args, nil))
	var err error
	if q.Args, err = (python.JSON{}).AppendValue(nil, args); err != nil {
		return &Error{p.name, core.CallNotExecuted, "bad arguments", err.Error()}
	}
	r, err := p.exchange(ctx, q)
	if receipt := failover.ReceiptFrom(ctx); receipt != nil {
		*receipt = r.receipt()
	}
	switch {
	case err != nil:
		return err
	case r.Outcome == "raised":
		return python.ExceptionClass(r.Class).New("%s", r.Text)
	case r.Outcome == "not executed":
		return &Error{p.name, core.CallNotExecuted, r.Class, r.Text}
	case r.Outcome != "ok":
		return &Error{p.name, core.CallUnknown, r.Class, r.Text}
	case raw != nil && r.Iterator:
		raw.Stream = new(core.Stream)
		return nil
	case !q.WantResult:
		return nil
	}
	return json.Unmarshal(r.Result, out)
}

func (p *Process) exchange(ctx context.Context, q request) (reply, error) {
	answered := make(chan reply, 1)
	if err := p.python.Send(&q, func(r reply) { answered <- r }); err != nil {
		return reply{}, &Error{p.name, core.CallNotExecuted, "bad arguments", err.Error()}
	}
	return p.await(ctx, answered, p.timeout+grace)
}

func (p *Process) await(ctx context.Context, answered <-chan reply, timeout time.Duration) (reply, error) {
	late := time.NewTimer(timeout)
	defer late.Stop()
	r, err := p.python.Await(ctx, answered, late.C)
	switch {
	case err == nil:
		return r, nil
	case errors.Is(err, pyproc.ErrTimeout):
		return reply{}, &Error{p.name, core.CallUnknown, "hung", fmt.Sprintf("no result after %v", timeout)}
	case errors.Is(err, pyproc.ErrEnded):
		return reply{}, p.Err()
	default:
		return reply{}, errors.Join(&Error{p.name, core.CallUnknown, "cancelled", "the run has ended"}, err)
	}
}

// Err returns nil while the process runs, and afterwards how it ended.
func (p *Process) Err() error {
	select {
	case <-p.python.Ended():
		output := strings.TrimSpace(p.stderr.String())
		return &Error{p.name, core.CallUnknown, "ended", fmt.Sprintf("%v: %s", p.python.ExitState(), output[strings.LastIndexByte(output, '\n')+1:])}
	default:
		return nil
	}
}

// Close kills the process.  Calls in flight fail.
func (p *Process) Close() {
	p.python.Kill()
	p.python.Close()
}
