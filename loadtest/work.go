package loadtest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/sockerr"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/jsonext"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/parse"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/ledger"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/servant"
	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/arguments"
	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/breakdown"
	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/counter"
	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/pyclient"
	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/script"
	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/topic"
	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/traffic"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// Work is one workload in a mix: a kind of call.
type Work struct {
	Kind   string // add, read, echo, oneway, publish, lookup, register, call; or task:NAME for a task of a script
	Size   int    // payload size for echo and publish, in bytes
	Weight int
}

// String returns the text that ParseWorks reads, without a weight.
func (w Work) String() string {
	if task, isTask := strings.CutPrefix(w.Kind, workTask+":"); isTask {
		return task
	}
	if w.Kind != workEcho && w.Kind != workPublish {
		return w.Kind
	}
	for unit, suffix := range sizeUnits() {
		if w.Size%unit == 0 {
			return fmt.Sprintf("%s:%d%s", w.Kind, w.Size/unit, suffix)
		}
	}
	return "" // not reached: the last unit divides everything
}

func sizeUnits() func(yield func(int, string) bool) {
	return func(yield func(int, string) bool) {
		_ = yield(1<<20, "MiB") && yield(1<<10, "KiB") && yield(1, "B")
	}
}

// The kinds of workloads.
const (
	workAdd      = "add"
	workRead     = "read"
	workEcho     = "echo"
	workOneway   = "oneway"
	workPublish  = "publish"
	workLookup   = "lookup"
	workRegister = "register"
	workCall     = "call"
	workTask     = "task"
)

// workKind describes a kind of workload.
type workKind struct {
	name   string
	ledger bool // servants record its calls in their ledgers
	oneway bool
	names  bool // calls go to the name server instead of the target
	make   func(w Work, on endpoints) func(ctx context.Context, id ledger.ID) error
}

var workKinds = []workKind{
	{name: workAdd, ledger: true, make: makeAdd},
	{name: workRead, make: makeRead},
	{name: workEcho, ledger: true, make: makeEcho},
	{name: workOneway, ledger: true, oneway: true, make: makeOneway},
	{name: workPublish, make: makePublish},
	{name: workLookup, names: true, make: makeLookup},
	{name: workRegister, names: true, make: makeRegister},
	{name: workCall, make: makeCall},
	{name: workTask, make: makeTask},
}

// futureWorks maps each unsupported workload to its error message.
var futureWorks = map[string]string{
	"batch":  "there is no workload for batches",
	"stream": "there is no workload for streams",
}

func (w Work) kind() workKind {
	name, _, _ := strings.Cut(w.Kind, ":")
	return workKinds[slices.IndexFunc(workKinds, func(k workKind) bool { return k.name == name })]
}

func ledgerWorks() []string {
	var names []string
	for _, k := range workKinds {
		if k.ledger {
			names = append(names, k.name)
		}
	}
	return names
}

// maxEchoBytes is the default limit of a message's size, less some room for the envelope.
const maxEchoBytes = 60 << 20

// ParseWorks parses "add", "echo:1KiB" or a mix with weights, "add=3,echo:64B=1".
func ParseWorks(text string) ([]Work, error) {
	var works []Work
	for part := range strings.SplitSeq(text, ",") {
		w, err := parseWork(strings.TrimSpace(part))
		if err != nil {
			return nil, fmt.Errorf("--work has %q: %w", part, err)
		}
		if slices.ContainsFunc(works, func(o Work) bool { return o.String() == w.String() }) {
			return nil, fmt.Errorf("--work has %s twice: give it once, with the sum of the weights", w)
		}
		works = append(works, w)
	}
	return works, nil
}

func parseWork(text string) (Work, error) {
	text, weight, hasWeight := strings.Cut(text, "=")
	kind, size, hasSize := strings.Cut(text, ":")
	w := Work{Kind: kind, Weight: 1}
	if why, ok := futureWorks[kind]; ok {
		return w, errors.New(why)
	}
	if kind == workCall || kind == workTask || !slices.ContainsFunc(workKinds, func(k workKind) bool { return k.name == kind }) {
		return w, errors.New("workloads are add, echo:SIZE, oneway, read, publish[:SIZE], lookup, register; --call calls a method of any object")
	}
	var err error
	if hasWeight {
		if w.Weight, err = strconv.Atoi(weight); err != nil || w.Weight < 1 || w.Weight > 1_000_000 {
			return w, errors.New("a weight is a number from 1 to 1000000")
		}
	}
	if kind == workPublish {
		w.Size = defaultEventBytes
		if hasSize {
			w.Size, err = parseSize(size)
		}
		if err != nil || w.Size < topic.MinBytes || w.Size > topic.MaxBytes {
			return w, fmt.Errorf("the size of an event is %dB to %dKiB", topic.MinBytes, topic.MaxBytes>>10)
		}
		return w, nil
	}
	if hasSize != (kind == workEcho) {
		return w, errors.New("echo needs a size, and only echo and publish take one: echo:1KiB")
	}
	if hasSize {
		w.Size, err = parseSize(size)
	}
	return w, err
}

func parseSize(text string) (int, error) {
	n, err := parse.Size(text)
	if err != nil || n < 1 || n > maxEchoBytes {
		return 0, fmt.Errorf("a size is 1B to %dMiB", maxEchoBytes>>20)
	}
	return int(n), nil
}

func (c *Config) parseWorks() ([]Work, error) {
	if c.hasScript() {
		return nil, nil // the tasks are known only after the script has been imported
	}
	if c.Call != "" {
		if c.Work != Defaults().Work {
			return nil, errors.New("--work and --call exclude each other: give one of them")
		}
		return []Work{{Kind: workCall, Weight: 1}}, nil
	}
	return ParseWorks(c.Work)
}

// endpoints holds the clients and arguments with which workloads make their calls.
type endpoints struct {
	object    caller
	counter   *counter.Client              // wraps object; nil unless the target is a replicated counter
	python    bool                         // some calls are made in Python
	failed    func(kind string, err error) // called for each failed call; may be nil
	breakdown *breakdown.Collector         // nil: calls are not broken down
	names     *naming.Client               // nil if no workload needs the name server
	uri       python.URI                   // the URI that the workload register stores
	run       uint64
	method    string // the method that --call names
	args      *arguments.List
	topic     *topic.Topic // nil unless the workload is publish
	script    *scriptRun   // nil without a script
}

// errWrongAnswer means that a servant returned an incorrect result.
var errWrongAnswer = errors.New("wrong answer")

func makeAdd(_ Work, on endpoints) func(context.Context, ledger.ID) error {
	if on.counter != nil {
		return func(ctx context.Context, id ledger.ID) error { return on.counter.Increment(ctx, id.Caller()) }
	}
	var n atomic.Int64
	return func(ctx context.Context, _ ledger.ID) error {
		a := n.Add(1) & math.MaxInt32
		var sum int64
		err := on.object.Call(ctx, "add", &sum, a, int64(12345))
		if err == nil && sum != a+12345 {
			return errWrongAnswer
		}
		return err
	}
}

func makeRead(_ Work, on endpoints) func(context.Context, ledger.ID) error {
	return func(ctx context.Context, _ ledger.ID) error { return on.counter.Read(ctx) }
}

func makeEcho(w Work, on endpoints) func(context.Context, ledger.ID) error {
	text := string(bytes.Repeat([]byte("0123456789abcdef"), w.Size/16+1)[:w.Size])
	return func(ctx context.Context, _ ledger.ID) error {
		var back string
		err := on.object.Call(ctx, "echo", &back, text)
		if err == nil && back != text {
			return errWrongAnswer
		}
		return err
	}
}

func makeOneway(_ Work, on endpoints) func(context.Context, ledger.ID) error {
	return func(ctx context.Context, _ ledger.ID) error { return on.object.Call(ctx, "oneway", nil, int64(1)) }
}

func makeLookup(_ Work, on endpoints) func(context.Context, ledger.ID) error {
	return func(ctx context.Context, _ ledger.ID) error {
		_, err := on.names.Lookup(ctx, naming.ObjectID)
		return err
	}
}

// makeRegister has each caller register its own name repeatedly.  [removeNames] cleans up.
func makeRegister(_ Work, on endpoints) func(context.Context, ledger.ID) error {
	return func(ctx context.Context, id ledger.ID) error {
		return on.names.Register(ctx, fmt.Sprintf("%s%d", namePrefix(on.run), id.Caller()), on.uri, naming.RegisterOptions{})
	}
}

func namePrefix(run uint64) string { return fmt.Sprintf("loadtest.%016x.", run) }

func makeCall(_ Work, on endpoints) func(context.Context, ledger.ID) error {
	return func(ctx context.Context, _ ledger.ID) error {
		args := on.args.Next()
		if digits := jsonext.Digits(args, nil); digits != nil {
			ctx = core.WithAnnotation(ctx, jsonext.DigitsAnnotation, digits)
		}
		return on.object.Call(ctx, on.method, nil, args...)
	}
}

// traffic adapts the workload to the generator.  It attaches the id to each call that a ledger
// records, and classifies the outcome.
func (w Work) traffic(on endpoints) traffic.Work {
	kind := w.kind()
	bare := kind.make(w, on)
	call := func(ctx context.Context, id ledger.ID) error {
		if kind.ledger && on.counter == nil {
			ctx = core.WithCorrelationID(ctx, id)
			if on.python {
				ctx = pyclient.WithCorrelationID(ctx, id)
			}
		}
		return bare(ctx, id)
	}
	if on.breakdown != nil {
		call = withBreakdown(call, on.breakdown)
	}
	return traffic.Work{Name: w.String(), Weight: w.Weight, NeedsDue: w.Kind == workPublish, Call: func(ctx context.Context, id ledger.ID) traffic.Result {
		err := call(ctx, id)
		r := traffic.Result{Fate: fate(err), Error: errorKind(err)}
		if err == nil && kind.oneway {
			r.Fate = ledger.Sent
		}
		if err != nil && r.Fate == ledger.Acked && w.Kind == workPublish {
			r.Fate = ledger.Unknown // an exception from a node does not acknowledge the event
		}
		if err != nil && on.failed != nil && ctx.Err() == nil {
			on.failed(r.Error, err)
		}
		return r
	}}
}

// withBreakdown adds the attempts of each call to b, unless the call belongs to the warm-up or was
// cut short.
func withBreakdown(call func(context.Context, ledger.ID) error, b *breakdown.Collector) func(context.Context, ledger.ID) error {
	// At peak rates a new receipt and context for each call would take a tenth of the generator's CPU time.
	type traced struct {
		parent, ctx context.Context
		receipt     failover.Receipt
	}
	pool := &sync.Pool{New: func() any { return new(traced) }}
	return func(ctx context.Context, id ledger.ID) error {
		if traffic.InWarmup(ctx) {
			return call(ctx, id)
		}
		b.Start()
		t := pool.Get().(*traced)
		defer pool.Put(t)
		t.receipt = (failover.Receipt{})
		if t.parent != ctx {
			t.parent, t.ctx = ctx, failover.WithReceipt(ctx, &t.receipt)
		}
		err := call(t.ctx, id)
		if err == nil || ctx.Err() == nil {
			b.Add(&t.receipt, err)
		}
		return err
	}
}

// fate classifies a call that ended with err, from the caller's point of view.
func fate(err error) ledger.Fate {
	switch {
	case err == nil, errors.Is(err, errWrongAnswer):
		return ledger.Acked
	case servant.NotRun(err):
		return ledger.NotExecuted
	}
	switch outcomeOf(err) {
	case core.CallException:
		return ledger.Acked
	case core.CallNotExecuted:
		return ledger.NotExecuted
	}
	return ledger.Unknown
}

// outcomeOf is like core.OutcomeOf, except that a CommunicationError raised by the method gives an
// unknown outcome: the method lost a dependency, and may have done part of its work.
func outcomeOf(err error) core.CallOutcome {
	outcome := core.OutcomeOf(err)
	if e, ok := errors.AsType[*python.Exception](err); ok && outcome == core.CallException &&
		e.Is(python.CommunicationError) && !e.Is(python.ProtocolError) {
		return core.CallUnknown
	}
	return outcome
}

// errorNoLedger is the error kind of a call that a servant refused because it could not write its
// ledger.
const errorNoLedger = "not executed: the ledger cannot be written"

// errorKind classifies an error for the report, by the call's outcome and the cause.
func errorKind(err error) string {
	if err == nil {
		return ""
	}
	if errors.Is(err, errWrongAnswer) || errors.Is(err, counter.ErrStale) {
		return err.Error()
	}
	if e, ok := errors.AsType[*script.Error](err); ok {
		return e.Kind()
	}
	if servant.NotRun(err) {
		return errorNoLedger
	}
	raised, isRemote := errors.AsType[*python.Exception](err)
	if isRemote && outcomeOf(err) == core.CallException {
		return "raised " + string(raised.Class)
	}
	return outcomeOf(err).String() + ": " + cause(err, raised)
}

// causes classifies connection errors.  The first match wins.
var causes = []struct {
	matches func(error) bool
	text    string
}{
	{wraps(failover.ErrNoMembers), "no members"},
	{wraps(core.ErrClosed), "closed"},
	{sockerr.IsRefused, "connection refused"},
	{sockerr.IsReset, "connection reset"},
	{sockerr.IsBrokenPipe, "connection reset"},
	{sockerr.IsAddrUnavailable, "no free local port"},
	{sockerr.IsFileLimit, "too many open files"},
	{wraps(io.ErrUnexpectedEOF), "connection closed"},
	{wraps(io.EOF), "connection closed"},
	{wraps(context.DeadlineExceeded), "timed out"},
	{wraps(os.ErrDeadlineExceeded), "timed out"},
	{wraps(context.Canceled), "cancelled"},
}

// wraps returns a function that reports whether an error is target, or wraps it.
func wraps(target error) func(error) bool {
	return func(err error) bool { return errors.Is(err, target) }
}

func cause(err error, raised *python.Exception) string {
	if e, ok := errors.AsType[*pyclient.Error](err); ok {
		return e.Client + ": " + e.Kind
	}
	for _, c := range causes {
		if c.matches(err) {
			return c.text
		}
	}
	if sockerr.IsTimeout(err) {
		return "timed out"
	}
	if raised != nil {
		return string(raised.Class)
	}
	return "failed"
}
