package core

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/internal/bufpool"
	"github.com/pyro-cluster/pyro-cluster/core/internal/limits"
	"github.com/pyro-cluster/pyro-cluster/core/internal/msgpack"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// Invocation is a call whose arguments are encoded when it is made and whose result is decoded when
// it is read, both without reflection.  It is what generated proxies use:
//
//	call := core.NewInvocation("add")
//	defer call.Free()
//	call.Args.Int(a)
//	call.Args.Int(b)
//	if err := invoker.Invoke(ctx, call); err != nil {
//		return 0, err
//	}
//	sum := call.Result.Int()
//	return sum, call.Result.Err()
//
// It belongs to one goroutine at a time.
type Invocation struct {
	Args   expose.Encoder // positional arguments
	Result expose.Decoder // valid after Invoke has returned nil, except for a oneway call
	invoked
}

// invoked is the part of an [Invocation] that only this package sees.
type invoked struct {
	object string // overrides the proxy's object id
	method string
	kwargs python.Kwargs
	kind   memberKind
	flags  uint16   // message flags
	reply  []byte   // holds the result
	large  bool     // the reader of Result may have taken over reply
	pinned *members // see Pinned; usually nil

	// For a call by name, such as [Proxy.Call], the connection encodes args with its serializer,
	// and the result is stored in out.
	named bool
	args  []any
	names []string // methods of a batch
	out   any

	sent, received int // bytes, over all attempts
}

// memberKind is the kind of a call's target.  It selects the check before the call is sent.
type memberKind uint8

const (
	isMethod    memberKind = iota
	isAttribute            // its name is the first argument; there are no keyword arguments
	isBatch                // the arguments are calls
	ofDaemon               // a method of the object Pyro.Daemon
)

// Invoker makes calls that are encoded already.  [Proxy] is one, and so is the proxy of an object
// group.
type Invoker interface {
	// Invoke makes the call.  Its errors are those of Call ([Caller]).  After an error, v may be
	// retried, also with another Invoker.
	Invoke(ctx context.Context, v *Invocation) error
}

var invocations = sync.Pool{New: func() any { return new(Invocation) }}

// NewInvocation returns a call of method with no arguments yet.  Call Free when done with it.
func NewInvocation(method string) *Invocation {
	v := invocations.Get().(*Invocation)
	v.method, v.Result.Fault = method, executed
	return v
}

// newCall returns a call by name. A last argument of type Kwargs holds the keyword arguments.
func newCall(method string, out any, args []any) *Invocation {
	v := NewInvocation(method)
	v.named, v.out = true, out
	v.args, v.kwargs = splitKwargs(args)
	return v
}

func splitKwargs(args []any) ([]any, python.Kwargs) {
	if n := len(args); n > 0 {
		if kwargs, ok := args[n-1].(python.Kwargs); ok {
			return args[:n-1], kwargs
		}
	}
	return args, nil
}

// Twin returns a copy of the call that another goroutine may make while v is in flight, as for a
// hedged request.  Pass v.Args as args: sending a call never changes them.
func (v *Invocation) Twin(args expose.Encoder) *Invocation {
	t := NewInvocation(v.method)
	t.Args, t.kwargs, t.flags = args, v.kwargs, v.flags
	t.Args.B = slices.Clone(args.B)
	return t
}

// Kwargs sets keyword arguments.
func (v *Invocation) Kwargs(k python.Kwargs) { v.kwargs = k }

// Oneway makes v a oneway call, which has no reply.
func (v *Invocation) Oneway() { v.flags |= wire.FlagOneway }

// Method returns the name of the method.
func (v *Invocation) Method() string { return v.method }

// Free returns v to a pool.  Nothing of v may be used afterwards.  It closes a stream that is still
// in the result.
func (v *Invocation) Free() {
	if s, ok := v.Result.Decoded.(*Stream); ok && (v.Result.Left > 0 || v.Result.Failed != nil) {
		s.drop()
	}
	if v.large && v.Result.Memory == nil {
		v.reply = nil // the decoded result has taken over the buffer
	}
	args, reply := bufpool.KeepLarge(v.Args.B), bufpool.KeepLarge(v.reply)
	v.Result = expose.Decoder{}
	v.Args = expose.Encoder{}
	v.invoked = invoked{} // a separate assignment avoids building and copying the whole struct
	v.Args.B, v.reply = args, reply
	invocations.Put(v)
}

// fitsPacked reports whether the call, whose arguments are encoded, can be a part of a packed
// message.
func (v *Invocation) fitsPacked() bool {
	return v.kind == isMethod && v.flags&^wire.FlagOneway == 0 && len(v.kwargs) == 0 &&
		v.Args.Failed == nil && v.Args.Large == nil && len(v.Args.B) <= wire.MaxPackedPart
}

// hasKwargs reports whether the request has a dict of keyword arguments, rather than None.
func (v *Invocation) hasKwargs() bool { return v.kind == isMethod || v.kind == ofDaemon }

// encode encodes the arguments of a call by name for a connection that speaks msgpack.
func (v *Invocation) encode(d *Daemon) error {
	if v.args != nil && v.Args.N == 0 {
		v.Args.Replacer = d.replacer()
		for _, a := range v.args {
			v.Args.Value(a)
		}
	}
	if err := v.Args.Failed; err != nil {
		return v.unsent(err)
	}
	return nil
}

// unsent is the error of a call that could not be encoded.
func (v *Invocation) unsent(err error) error {
	return &LocalError{Err: fmt.Errorf("core: %s: %w", v.method, err)}
}

// appendArguments appends the arguments and keyword arguments of a msgpack request.  It omits
// v.Args.Large, and returns the offset at which those bytes belong as cut.
func (v *Invocation) appendArguments(dst []byte) (_ []byte, cut int, err error) {
	dst = msgpack.AppendArrayHeader(dst, v.Args.N)
	cut = len(dst) + v.Args.Cut
	dst = append(dst, v.Args.B...)
	switch {
	case !v.hasKwargs():
		return append(dst, msgpack.Nil), cut, nil
	case len(v.kwargs) == 0:
		return append(dst, 0x80), cut, nil
	}
	dst, err = python.Msgpack{Replacer: v.Args.Replacer}.AppendValue(dst, map[string]any(v.kwargs))
	return dst, cut, err
}

// appendPayload appends the payload of the request in the format of s.
func (v *Invocation) appendPayload(dst []byte, s python.Serializer, object string) ([]byte, error) {
	if v.Args.Failed != nil {
		return dst, v.Args.Failed
	}
	if v.args != nil || s != python.Serializer(python.Msgpack{}) {
		r, err := v.request(object)
		if err != nil {
			return dst, err
		}
		return s.AppendRequest(dst, r)
	}
	dst = bufpool.Grown(dst, len(v.Args.B)+len(v.Args.Large)+len(object)+len(v.method)+32)
	dst, cut, err := v.appendArguments(msgpack.AppendTarget(dst, object, v.method))
	if err == nil && v.Args.Large != nil {
		dst = slices.Insert(dst, cut, v.Args.Large...)
	}
	return dst, err
}

// request returns the call with its arguments as values.
func (v *Invocation) request(object string) (python.Request, error) {
	r := python.Request{Object: object, Method: v.method, Args: v.args}
	if v.args == nil && v.Args.N > 0 {
		header := msgpack.AppendArrayHeader(nil, v.Args.N)
		list := slices.Concat(header, v.Args.B[:v.Args.Cut], v.Args.Large, v.Args.B[v.Args.Cut:])
		args, err := python.InOrder(python.Msgpack{}).ParseValue(list)
		if err != nil {
			return r, err
		}
		r.Args, _ = python.Sequence(args)
	}
	if r.Args == nil {
		r.Args = []any{}
	}
	switch {
	case !v.hasKwargs():
	case len(v.kwargs) == 0:
		r.Kwargs = noKwargs
	default:
		r.Kwargs = v.kwargs
	}
	return r, nil
}

// noKwargs is the empty dict.  None in its place would mark an attribute access or a batch.
var noKwargs = map[string]any{}

// setResult makes the payload of a reply the result. Msgpack stays encoded: the payload is not
// copied.
func (v *Invocation) setResult(s python.Serializer, payload []byte) error {
	v.Result.Name, v.Result.Left = v.method, 1
	switch {
	case storeRaw(v.out, s, payload):
		v.out = nil
		return nil
	case s.ID() == msgpackID:
	case !v.named: // the result's Go type is not known yet, so preserve the order of dicts
		value, err := python.InOrder(s).ParseValue(payload)
		v.Result.Decoded, v.Result.IsDecoded, v.Result.Ordered = value, true, true
		return err
	case v.out == nil:
		return nil
	default:
		value, err := python.InOrderFor(s, v.out).ParseValue(payload)
		v.Result.Decoded, v.Result.IsDecoded = value, true
		return err
	}
	check := msgpack.Check{Data: payload, AnyText: true}
	if err := check.Skip(1, 0); err != nil {
		return fmt.Errorf("core: msgpack: offset %d: %w", check.Pos, err)
	}
	if check.Pos != len(payload) {
		return fmt.Errorf("core: msgpack: offset %d: %w", check.Pos, limits.ErrTrailing)
	}
	v.Result.B = payload
	v.large = len(payload) >= wire.LargeBytes
	if v.large {
		v.Result.Memory = v.reply
	}
	return nil
}

// setValue makes a value the result.
func (v *Invocation) setValue(value any) {
	v.Result.Name, v.Result.Left = v.method, 1
	v.Result.Decoded, v.Result.IsDecoded = value, true
}

// store decodes the result of a call by name into v.out.
func (v *Invocation) store(ctx context.Context) error {
	if s, ok := v.Result.Decoded.(*Stream); ok {
		v.Result = expose.Decoder{}
		return s.storeIn(ctx, v.method, v.out)
	}
	if v.out == nil {
		return nil
	}
	v.Result.Value(v.out)
	return v.Result.Err()
}
