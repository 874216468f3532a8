package core

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/replycache"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/backoff"
)

// CallIDOf returns the key that identifies a failed call of an [expose.Once] method in the server's
// reply cache.  Pass it to [Proxy.Resolve] to learn the outcome.  It is empty if the outcome is already
// known, or if the server does not cache the reply.
//
// It is not the id by which a method deduplicates its effects outside the server: see [StableCallID].
func CallIDOf(err error) CallID {
	if e, ok := errors.AsType[*TransportError](err); ok {
		return e.CallID
	}
	return ""
}

// ResolveError is the error of [Proxy.Resolve] if there is no answer.
type ResolveError struct {
	// Outcome is CallNotExecuted if the method did not run, and never will.  Otherwise it is
	// CallUnknown.
	Outcome CallOutcome
	// Final is set if asking again cannot tell more.
	Final bool
	Err   error
}

func (e *ResolveError) Error() string { return "core: resolve call: " + e.Err.Error() }

// Unwrap returns the cause.
func (e *ResolveError) Unwrap() error { return e.Err }

// CallOutcome returns e.Outcome, for [OutcomeOf].
func (e *ResolveError) CallOutcome() CallOutcome { return e.Outcome }

// Resolve looks up a call with an unknown outcome in the server's reply cache.  If the call was
// executed, Resolve returns what Call would have: the result in out, or the method's exception.  If
// it is still running, Resolve waits until it ends or ctx does.  Otherwise the error is a
// *[ResolveError].
//
// The proxy may point to any server that can know the reply: the one that was called, or one with
// the same cache directory ([AnswerOptions]).  If it keeps asking such a neighbor while the call runs,
// the neighbor takes the called server for hung, and fences the calls that it has not started.
func (p *Proxy) Resolve(ctx context.Context, id CallID, out any) error {
	v := newCall("", out, nil)
	defer v.Free()
	if err := p.ResolveInvocation(ctx, id, v); err != nil {
		return err
	}
	return v.store(ctx)
}

// These errors are the causes that [errors.Is] finds in a [ResolveError] with an unknown outcome.
var (
	// ErrUnknownCall says that the server has no record of the call.  If the call went to a
	// different server, another server may have one.
	ErrUnknownCall = errors.New(string(replycache.Elsewhere))
	// ErrInterrupted says that the server died while the method ran.  Its effect is unknown.
	ErrInterrupted = errors.New(string(replycache.Interrupted))
	// ErrStillRuns says that the method still ran when the context ended.
	ErrStillRuns = errors.New("the method still runs")
)

// ResolveInvocation is like Resolve, for a call made by Invoke.  It leaves the result in v.
func (p *Proxy) ResolveInvocation(ctx context.Context, id CallID, v *Invocation) error {
	poll := backoff.New(time.Millisecond, 50*time.Millisecond)
	for {
		a, err := p.queryOutcome(ctx, id)
		if err != nil {
			return &ResolveError{Outcome: CallUnknown, Err: err}
		}
		switch a.State {
		case replycache.Answered:
			return v.setAnswer(a.Data, &p.opts)
		case replycache.NeverRuns:
			return &ResolveError{Outcome: CallNotExecuted, Final: true, Err: errNeverRuns}
		case replycache.Elsewhere:
			return &ResolveError{Outcome: CallUnknown, Err: ErrUnknownCall}
		case replycache.Interrupted:
			return &ResolveError{Outcome: CallUnknown, Final: !id.IsNoted(), Err: ErrInterrupted}
		case replycache.Running:
		default:
			return &ResolveError{Outcome: CallUnknown, Final: !id.IsNoted(), Err: errors.New(string(a.State))}
		}
		if !poll.Wait(ctx) {
			return &ResolveError{Outcome: CallUnknown, Err: fmt.Errorf("%w: %w", ErrStillRuns, contextError(ctx))}
		}
	}
}

var errNeverRuns = errors.New("the method did not run, and never will")

// keeperAfter is how long a server may take to answer before its keeper is asked.
const keeperAfter = 100 * time.Millisecond

// queryOutcome asks the server what became of a call, and then its keeper if there is one.
func (p *Proxy) queryOutcome(ctx context.Context, id CallID) (replycache.Answer, error) {
	name, keeper, routed := replycache.SplitName(string(id))
	if keeper == "" {
		return p.queryServer(ctx, name, routed)
	}
	short, cancel := context.WithTimeout(ctx, keeperAfter)
	a, err := p.queryServer(short, name, false)
	cancel()
	if err == nil || ctx.Err() != nil {
		return a, err
	}
	uri, err := python.ParseURI("PYRO:" + daemonID + "@" + keeper)
	if err != nil {
		return a, err
	}
	k := NewProxy(uri, p.opts)
	defer k.Close()
	return k.queryServer(ctx, name, false)
}

// queryServer asks over the proxy's connection.  Through a router, a multiplexed connection reaches
// only one member.  If that one does not know the call, queryServer asks again on a plain
// connection, where the router parses the request and asks every member.
func (p *Proxy) queryServer(ctx context.Context, id string, routed bool) (replycache.Answer, error) {
	var result any
	v := newCall(replycache.Method, &result, []any{id})
	defer v.Free()
	v.kind, v.object = ofDaemon, daemonID
	if err := p.send(ctx, v); err != nil {
		return replycache.Answer{}, err
	}
	a, err := replycache.ParseResult(result)
	if !routed || a.State != replycache.Elsewhere {
		return a, err
	}
	opts := p.opts
	opts.Plain = true
	plain := NewProxy(p.URI(), opts)
	defer plain.Close()
	return plain.queryServer(ctx, id, false)
}

// setAnswer makes a cached reply the result of v, or returns the exception in it.
func (v *Invocation) setAnswer(answer []byte, opts *ProxyOptions) error {
	m, err := replycache.Read(answer, opts.MaxMessageBytes, opts.HMACKey)
	if err != nil {
		return unreadable(err)
	}
	if r, ok := v.out.(*Forwarded); ok {
		v.out = nil
		return r.setAnswer(m)
	}
	s, value, raised, err := replycache.Parse(m, wire.IsVersion48(answer), opts.Formats)
	if err == nil && raised == nil {
		v.reply = value
		err = v.setResult(s, value)
	}
	if err != nil {
		return unreadable(err)
	}
	if raised != nil {
		return raised
	}
	return nil
}

// setAnswer makes a cached reply the reply to r.
func (r *Forwarded) setAnswer(m wire.Message) error {
	if m.HasAnnotation(wire.AnnotationNotExecuted) {
		return &ResolveError{Outcome: CallNotExecuted, Final: true, Err: errNeverRuns}
	}
	err := r.request.Transcode(&m)
	if err == nil {
		err = r.answer(m)
	}
	if err != nil {
		return unreadable(err)
	}
	return nil
}
