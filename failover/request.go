package failover

import (
	"context"
	"errors"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/callmeta"
)

// request is what one call sends, to as many replicas as it takes.
type request struct {
	kind     kind
	name     string
	out      any
	value    any // the new value, for writeAttr
	args     []any
	encoded  *core.Invocation // replaces out and args in an invoke request
	calls    *core.BatchCalls // replaces args in a batch request; out is then nil or a *any
	contract expose.Contract  // the contract that the caller declares
	key      keyHash          // chooses the replica
	attempt  Attempt          // set in a doAttempt request

	intercepted bool // the call is already inside Options.Intercept
	mayPushBack bool // the current attempt asks a busy member for pushback

	receipt   *Receipt        // nil if nobody wants one
	session   *session        // set in a forward request
	forwarded *core.Forwarded // nil if the session only connects
}

type kind uint8

const (
	callMethod kind = iota
	readAttr
	writeAttr
	invoke
	batch
	oneway
	doAttempt
	forward
)

// send makes one attempt.  pin is nil for doAttempt.
func (r *request) send(ctx context.Context, to *replica, pin pinned) (err error) {
	if r.mayPushBack {
		ctx = callmeta.WithPushback(ctx)
	}
	switch e := to.endpoint; r.kind {
	case readAttr:
		return e.Attr(ctx, r.name, r.out)
	case writeAttr:
		return e.SetAttr(ctx, r.name, r.value)
	case oneway:
		return e.CallOneway(ctx, r.name, r.args...)
	case doAttempt:
		if real, ok := e.(coreEndpoint); ok {
			return r.attempt(ctx, to.uri, real.Proxy)
		}
		return r.attempt(ctx, to.uri, e)
	case invoke:
		err = pin.Invoke(ctx, r.encoded)
	case batch:
		results, _ := r.out.(*any)
		err = pin.SendBatch(ctx, *r.calls, results)
	default:
		err = pin.Call(ctx, r.name, r.out, r.args...)
	}
	if errors.Is(err, core.ErrContractChanged) {
		to.pin.Store(nil)
	}
	return err
}

// onlyConnects reports whether the request only connects a router's client, and calls no method.
func (r *request) onlyConnects() bool { return r.kind == forward && r.forwarded == nil }

// isMissingFrom reports whether the request calls a method that m does not list.
func (r *request) isMissingFrom(m core.Metadata) bool {
	lacks := func(method string) bool { return len(m.Methods) > 0 && !slices.Contains(m.Methods, method) }
	if r.kind == batch {
		return slices.ContainsFunc(r.calls.Methods(), lacks)
	}
	return (r.kind == callMethod || r.kind == invoke) && lacks(r.name)
}
