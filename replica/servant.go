package replica

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/builds"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/memberstats"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/servedcall"
)

// engine runs calls on all replicas, or on one.
type engine interface {
	// start runs the replica until ctx ends or it fails.  The returned function waits until all
	// goroutines have ended, and returns the cause.
	start(ctx context.Context) (wait func() error)
	// ended is closed when the replica has stopped.
	ended() <-chan struct{}
	// yields is closed when the replica should stop gracefully, to make way for another build.
	yields() <-chan struct{}
	// standing says why the replica does not serve.
	standing() builds.Standing
	// describe returns what the replica tells the nodes about itself.
	describe() memberstats.Replica
	// join returns when the replica has caught up.
	join(ctx context.Context) error
	// retire hands over before the replica stops.  It calls finish, which returns when the accepted
	// calls have ended and no others can come.  Then it saves the state, and releases the replica's role.
	retire(ctx context.Context, finish func()) error
	// admit returns nil once the replica takes calls, or why its callers should go to another.
	admit(ctx context.Context) error
	// change runs a call that changes the object.
	change(ctx context.Context, p *pending) (outcome, error)
	// read calls f, which is a read-only method or an attribute.
	read(ctx context.Context, name string, f func() (any, error)) (any, error)
}

// describe returns the servant of an object, from its exported methods or from generated code.
func describe(object any, generated *expose.Servant, opts expose.Options) (*expose.Servant, error) {
	if opts.Lock != nil || opts.Serial {
		return nil, errors.New("replica: options Lock and Serial are not needed: writes already run one at a time, and exclude reads")
	}
	opts.Serial = len(opts.Readable)+len(opts.Writable) > 0 // Describe refuses attributes otherwise
	opts.Intercept = nil                                    // the interceptor wraps the front servant instead, where the caller is known
	like := any(generated)
	if generated == nil {
		names := map[string]string{}
		if _, savesItself := object.(Object); savesItself {
			names["Snapshot"], names["Restore"] = "-", "-"
		}
		maps.Copy(names, opts.Names)
		opts.Names, like = names, object
	}
	s, err := expose.Describe(like, opts)
	if err != nil {
		return nil, err
	}
	for _, m := range s.Methods {
		if m.Streams {
			return nil, fmt.Errorf("replica: method %s returns an iterator, which would race with writes: return a list", m.Name)
		}
	}
	for _, a := range s.Attributes {
		if a.Write != nil {
			return nil, fmt.Errorf("replica: attribute %s can be set, but assignments are not replicated: write a method", a.Name)
		}
	}
	return s, nil
}

// mutatingMethods returns the methods of an object that are not declared read-only.
func mutatingMethods(s *expose.Servant) map[string]*expose.Method {
	methods := make(map[string]*expose.Method)
	for i := range s.Methods {
		if m := &s.Methods[i]; m.Contract.Repeat() != expose.ReadOnly {
			methods[m.Name] = m
		}
	}
	return methods
}

// front returns the servant that a daemon serves in place of s.  It routes all calls through e.
func front(s *expose.Servant, e engine) *expose.Servant {
	f := &expose.Servant{Class: s.Class, Doc: s.Doc, Methods: slices.Clone(s.Methods), Attributes: slices.Clone(s.Attributes)}
	numbers := new(failover.Numbers)
	for i := range f.Methods {
		m, own := &f.Methods[i], &s.Methods[i]
		m.Direct, m.Together = nil, nil
		if own.Contract.Repeat() == expose.ReadOnly {
			m.Func = func(ctx context.Context, args []any) (any, error) {
				return readFrom(ctx, e, own.Name, func() (any, error) {
					result, err := own.Run(ctx, args)
					return detach(ctx, result, err)
				})
			}
			continue
		}
		m.Contract = expose.Numbered.Within(own.Contract.Deadline())
		m.Func = func(ctx context.Context, args []any) (any, error) { return submit(ctx, e, numbers, own, args) }
	}
	for i := range f.Attributes {
		read := s.Attributes[i].Read
		f.Attributes[i].Read = func(ctx context.Context) (any, error) {
			return readFrom(ctx, e, s.Attributes[i].Name, func() (any, error) {
				result, err := read(ctx)
				return detach(ctx, result, err)
			})
		}
	}
	return f
}

// frontInterceptor returns the interceptor of the front servant, or nil.  Like a method of a replicated
// object, it cannot refuse a call with [core.Unavailable].
func frontInterceptor(opts expose.Options) func(context.Context, string, func(context.Context) error) error {
	if opts.Intercept == nil {
		return nil
	}
	return func(ctx context.Context, member string, run func(context.Context) error) error {
		return errcode.WithoutRefusal(opts.Intercept(ctx, member, run))
	}
}

func readFrom(ctx context.Context, e engine, name string, f func() (any, error)) (any, error) {
	result, err := e.read(ctx, name, f)
	return result, unlessStopping(ctx, err)
}

// submit runs a call that changes the object.  A call without an idempotency key gets one here, so
// that it runs once even if the replica has to append it twice.
func submit(ctx context.Context, e engine, numbers *failover.Numbers, m *expose.Method, args []any) (any, error) {
	method := m.Name
	info := core.CallInfoFrom(ctx)
	p := &pending{done: make(chan struct{})}
	p.method, p.from, p.oneway = method, clientOf(info), servedcall.IsOneway(ctx)
	format := formatOf(info)
	p.serializer = format.ID()
	var err error
	if p.args, err = format.AppendValue(nil, args); err != nil {
		return nil, python.SerializeError.New("arguments of %s(): %v", method, err)
	}
	if most := maxEventBytes - 1024; len(p.args) > most {
		return nil, python.ValueError.New("arguments of %d bytes: the limit for a write to a replicated object is %d", len(p.args), most)
	}
	number, ok, err := failover.NumberOf(info)
	if err != nil {
		return nil, err
	}
	if !ok || m.Oneway { // clients give up a one-way call's key as soon as it is sent
		number, p.end = numbers.Next()
	}
	p.setNumber(number)
	o, err := e.change(ctx, p)
	if err != nil {
		if p.oneway && errors.Is(err, python.ConnectionClosedError) && e.standing().Build != "" {
			servedcall.Dismiss(ctx) // The caller gets no error, and would go on sending.
		}
		return nil, unlessStopping(ctx, err)
	}
	return o.value(format)
}

// detach returns a deep copy of a result, since the daemon encodes it while other calls may change
// the object.
func detach(ctx context.Context, result any, err error) (any, error) {
	if err != nil {
		return nil, errcode.WithoutRefusal(err)
	}
	switch result.(type) {
	case nil, bool, int, int64, float64, string, time.Time:
		return result, nil
	}
	format := formatOf(core.CallInfoFrom(ctx))
	b, err := format.AppendValue(nil, result)
	if err != nil {
		return nil, python.SerializeError.New("result cannot be sent: %v", err)
	}
	return format.ParseValue(b)
}

// formatOf returns the serializer of a caller.
func formatOf(info *core.CallInfo) python.Serializer {
	if info != nil {
		if s, ok := python.SerializerByName(info.Serializer); ok {
			return s
		}
	}
	return python.Msgpack{}
}
