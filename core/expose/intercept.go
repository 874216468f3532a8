package expose

import (
	"context"
	"reflect"
	"sync/atomic"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
)

// interceptor is the type of [Options].Intercept.
type interceptor func(ctx context.Context, member string, run func(ctx context.Context) error) error

// intercept wraps all members with f.  It does so at registration, so that objects without an
// interceptor pay nothing.
func (s *Servant) intercept(f interceptor) {
	f = f.checkingRefusals()
	for i := range s.Methods {
		s.Methods[i].intercept(f)
	}
	for i := range s.Attributes {
		s.Attributes[i].intercept(f)
	}
}

// checkingRefusals returns an interceptor that turns core.Unavailable into an ordinary exception if the
// method may have had an effect.  The client would otherwise run the call a second time.
func (f interceptor) checkingRefusals() interceptor {
	return func(ctx context.Context, member string, run func(ctx context.Context) error) error {
		var runs atomic.Int32 // the runs that have begun, and were not refused by the method itself
		err := f(ctx, member, func(ctx context.Context) error {
			runs.Add(1)
			err := run(ctx)
			if _, isRefused := errcode.AsUnavailable(err); isRefused {
				runs.Add(-1)
			}
			return err
		})
		if runs.Load() > 0 {
			return errcode.WithoutRefusal(err)
		}
		return err
	}
}

func (m *Method) intercept(f interceptor) {
	name, run, direct, together := m.Name, m.Func, m.Direct, m.Together
	if m.code == 0 { // tracebacks name the method, not its wrapper
		m.code = codeOf(run, direct)
	}
	if run != nil {
		m.isIntercepted = true
		m.Func = func(ctx context.Context, args []any) (result any, err error) {
			err = f(ctx, name, func(ctx context.Context) (err error) {
				result, err = run(ctx, args)
				return err
			})
			return result, err
		}
	}
	if direct != nil {
		m.Direct = func(ctx context.Context, args *Decoder, result *Encoder) error {
			return f(ctx, name, func(ctx context.Context) error { return direct(ctx, args, result) })
		}
	}
	if together != nil {
		m.Together = func(ctx context.Context, calls [][]any) (results []any, err error) {
			err = f(ctx, name, func(ctx context.Context) (err error) {
				results, err = together(ctx, calls)
				return err
			})
			return results, err
		}
	}
}

// runIntercepted is RunEncoded for a Go method with an interceptor.  It decodes all arguments first,
// and encodes the result last.  An interceptor may run the method again, or leave it running on
// another goroutine, and args and result belong to the next call by then.
func (m *Method) runIntercepted(ctx context.Context, args *Decoder, result *Encoder) error {
	values := make([]any, len(m.Params))
	for i := range values {
		value, err := m.decodeArgument(i, args)
		if err != nil {
			return err
		}
		values[i] = value
	}
	value, err := m.Func(ctx, values)
	if err == nil {
		encodeResult(result, value)
	}
	return err
}

// codeOf returns the entry point of a method's Func or Direct.
func codeOf(run func(context.Context, []any) (any, error), direct func(context.Context, *Decoder, *Encoder) error) uintptr {
	if direct != nil {
		return reflect.ValueOf(direct).Pointer()
	}
	return reflect.ValueOf(run).Pointer()
}

func (a *Attribute) intercept(f interceptor) {
	name, read, write := a.Name, a.Read, a.Write
	a.Read = func(ctx context.Context) (value any, err error) {
		err = f(ctx, name, func(ctx context.Context) (err error) {
			value, err = read(ctx)
			return err
		})
		return value, err
	}
	if write != nil {
		a.Write = func(ctx context.Context, value any) error {
			return f(ctx, name, func(ctx context.Context) error { return write(ctx, value) })
		}
	}
}
