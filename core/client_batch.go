package core

import (
	"context"
	"fmt"
	"iter"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// batchMethod is the method name of a batch on the wire.
const batchMethod = "<batch>"

// Batch is a list of calls of one object that travel in one message (Pyro5 docs, "Batched calls"):
// one round trip for all of them.
//
//	b := p.Batch()
//	b.Call("deposit", "irmen", 100)
//	b.Call("balance", "irmen")
//	for result, err := range b.Do(ctx) {
//
// The server runs the calls in order, and stops at the first exception.  A Batch is not safe for
// concurrent use.
type Batch struct {
	sender BatchSender
	calls  BatchCalls
}

// BatchCalls are the calls of a batch that is being sent.
type BatchCalls struct {
	names []string
	calls []any
}

// BatchSender sends batches.  [Proxy] and the proxy of an object group implement it.
type BatchSender interface {
	// SendBatch makes the calls and stores the list of their results in out.  A nil out makes the
	// batch oneway.  Its errors are those of Call ([Caller]).
	SendBatch(ctx context.Context, calls BatchCalls, out *any) error
}

// NewBatch returns an empty batch for s.
func NewBatch(s BatchSender) *Batch { return &Batch{sender: s} }

// Batch returns an empty batch of calls of the object.
func (p *Proxy) Batch() *Batch { return NewBatch(p) }

// Call adds a call; a last argument of type [python.Kwargs] holds keyword arguments.  The arguments
// are read when the batch is sent.
func (b *Batch) Call(method string, args ...any) *Batch {
	args, kwargs := splitKwargs(args)
	if args == nil {
		args = []any{}
	}
	if kwargs == nil {
		kwargs = noKwargs
	}
	b.calls.names = append(b.calls.names, method)
	b.calls.calls = append(b.calls.calls, python.Tuple{method, python.Tuple(args), map[string]any(kwargs)})
	return b
}

// Methods returns the method names in call order.  The caller must not modify the slice.
func (c BatchCalls) Methods() []string { return c.names }

// Do sends the calls, waits for the reply, and yields the results in call order.  Use
// [python.Convert] to store one in a typed variable.
//
// An error is the last value yielded.  It is the exception of the call at that position, or an
// error of the whole batch, as from [Proxy.Call].  An unknown method is normally detected before
// anything is sent; if the server detects it, the calls before it may have run.
//
// Do always empties the batch.  It also waits for methods that the server marks as oneway.
func (b *Batch) Do(ctx context.Context) iter.Seq2[any, error] {
	results, err := b.results(ctx)
	return func(yield func(any, error) bool) {
		for _, result := range results {
			if !yield(result, nil) {
				return
			}
		}
		if err != nil {
			yield(nil, err)
		}
	}
}

// DoOneway sends the calls without waiting for a reply, and empties the batch.  A nil error means
// only that they were sent.
func (b *Batch) DoOneway(ctx context.Context) error {
	_, err := b.send(ctx, nil)
	return err
}

// send sends the calls, empties the batch, and returns the number of calls.
func (b *Batch) send(ctx context.Context, out *any) (n int, err error) {
	calls := b.calls
	b.calls = BatchCalls{}
	return len(calls.names), b.sender.SendBatch(ctx, calls, out)
}

// SendBatch implements [BatchSender].
func (p *Proxy) SendBatch(ctx context.Context, calls BatchCalls, out *any) error {
	return Pinned{proxy: p}.SendBatch(ctx, calls, out)
}

// SendBatch is [Proxy.SendBatch].
func (p Pinned) SendBatch(ctx context.Context, calls BatchCalls, out *any) error {
	v := newCall(batchMethod, nil, nil)
	defer v.Free()
	v.kind, v.flags = isBatch, wire.FlagBatch
	v.args, v.names = calls.calls, calls.names
	if out == nil {
		v.Oneway()
	} else {
		v.out = out
	}
	return p.Invoke(ctx, v)
}

// results sends the batch, and returns the results before the first exception, and that exception.
func (b *Batch) results(ctx context.Context) ([]any, error) {
	var reply any
	n, err := b.send(ctx, &reply)
	if err != nil {
		return nil, err
	}
	results, ok := python.Sequence(reply)
	if !ok || len(results) > n {
		return nil, badResults("results of %d calls are %s", n, python.Describe(reply))
	}
	if last := len(results) - 1; last >= 0 {
		if e, ok := wrappedException(results[last]); ok {
			return results[:last], e
		}
	}
	if len(results) < n {
		return results, badResults("results of %d calls are only %d", n, len(results))
	}
	return results, nil
}

func badResults(format string, args ...any) error {
	return &LocalError{Executed: true, Err: fmt.Errorf("core: %w", wire.Errorf(format, args...))}
}

// wrappedException returns the exception that stands for the result of a call in a batch.
func wrappedException(v any) (*python.Exception, bool) {
	c, ok := v.(python.ClassDict)
	if !ok || !strings.HasSuffix(c.Class, "._ExceptionWrapper") { // Pyro5.core, or futures of Pyro4
		return nil, false
	}
	e, ok := c.Attrs["exception"].(*python.Exception)
	return e, ok
}
