package expose

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/core/internal/traceback"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// boundMethod is the plan for calling a Go method: everything that reflection can find out once, at
// registration.
type boundMethod struct {
	name        string
	params      []string // names of the parameters, for error messages
	receiver    reflect.Value
	fn          reflect.Value  // takes the receiver first; reflect calls that faster than a method value
	types       []reflect.Type // parameters after the context; for a variadic one, the element type
	scalars     []scalarField  // indexed by parameter; nil unless its type is in scalarFields
	takesCtx    bool
	variadic    bool
	returnsErr  bool
	returnCount int // results other than the error
	streams     bool
	ordered     bool // dicts among the arguments arrive as python.Dict
	anyKwargs   bool // the variadic parameter takes keyword arguments as well
}

// scalar holds one argument of a basic type, so that passing it allocates nothing.  reflect copies
// it into the call, so the method never sees its address.
type scalar struct {
	int     int
	int64   int64
	float64 float64
	bool    bool
	string  string
	bytes   []byte
}

// scalarField returns a pointer to the field of one type.
type scalarField func(*scalar) any

var scalarFields = map[reflect.Type]scalarField{
	reflect.TypeFor[int]():     func(s *scalar) any { return &s.int },
	reflect.TypeFor[int64]():   func(s *scalar) any { return &s.int64 },
	reflect.TypeFor[float64](): func(s *scalar) any { return &s.float64 },
	reflect.TypeFor[bool]():    func(s *scalar) any { return &s.bool },
	reflect.TypeFor[string]():  func(s *scalar) any { return &s.string },
	reflect.TypeFor[[]byte]():  func(s *scalar) any { return &s.bytes },
}

// frame is the pooled memory for the arguments of one call.
type frame struct {
	ctx     context.Context
	in      []reflect.Value
	scalars []scalar
}

var frames = sync.Pool{New: func() any { return new(frame) }}

// maxPooledArgs keeps the frame of a large variadic call out of the pool.
const maxPooledArgs = 64

// newFrame returns a frame that has the receiver and the context.  The caller frees it.
func (b *boundMethod) newFrame(ctx context.Context) *frame {
	f := frames.Get().(*frame)
	f.in = append(f.in, b.receiver)
	if b.takesCtx {
		// With a Value of the interface type, reflect need not check the method set at each call.
		f.ctx = ctx
		f.in = append(f.in, reflect.ValueOf(&f.ctx).Elem())
	}
	return f
}

func (f *frame) free() {
	if cap(f.in) > maxPooledArgs {
		return
	}
	clear(f.in)
	clear(f.scalars)
	f.ctx, f.in, f.scalars = nil, f.in[:0], f.scalars[:0]
	frames.Put(f)
}

// call runs the method with decoded arguments.
func (b *boundMethod) call(ctx context.Context, args []any) (any, error) {
	f := b.newFrame(ctx)
	defer f.free()
	if last := len(args) - 1; b.anyKwargs && len(args[last].(python.Kwargs)) == 0 {
		args = args[:last]
	}
	for i, arg := range args {
		if err := b.push(f, i, arg); err != nil {
			return nil, err
		}
	}
	return b.results(b.fn.Call(f.in))
}

// callEncoded is like call, for arguments that are still in MessagePack.  A scalar that has exactly
// its parameter's type is not boxed.  Other arguments are decoded and converted as in call.
func (b *boundMethod) callEncoded(ctx context.Context, m *Method, args *Decoder, result *Encoder) error {
	f := b.newFrame(ctx)
	defer f.free()
	f.scalars = slices.Grow(f.scalars, len(b.scalars))[:len(b.scalars)]
	var mismatch error // The errors of decodeArgument come first, as those of Bind do for call.
	for i, field := range b.scalars {
		if field != nil {
			to := field(&f.scalars[i])
			decoded := args.scalar(to)
			if decoded {
				f.in = append(f.in, reflect.ValueOf(to).Elem())
				continue
			}
		}
		arg, err := m.decodeArgument(i, args)
		if err != nil {
			return err
		}
		if mismatch == nil {
			mismatch = b.push(f, i, arg)
		}
	}
	if mismatch != nil {
		return mismatch
	}
	value, err := b.results(b.fn.Call(f.in))
	if err == nil {
		encodeResult(result, value)
	}
	return err
}

// push converts argument i to the type of its parameter, and adds it to the frame.
func (b *boundMethod) push(f *frame, i int, arg any) error {
	t := b.types[min(i, len(b.types)-1)]
	if b.ordered && !python.KeepsOrder(t) {
		arg = python.Unordered(arg)
	}
	v, err := convertArg(t, arg)
	if err != nil {
		return python.TypeError.New("%s() argument %s: %v", b.name, b.paramText(i), err)
	}
	f.in = append(f.in, v)
	return nil
}

func (b *boundMethod) paramText(i int) string {
	if i < len(b.params) {
		return "'" + b.params[i] + "'"
	}
	return fmt.Sprint(i + 1)
}

// results turns what the Go method returned into one value, a tuple if there are several.
func (b *boundMethod) results(out []reflect.Value) (any, error) {
	if b.returnsErr {
		if last := out[b.returnCount]; !last.IsNil() {
			return nil, last.Interface().(error)
		}
	}
	switch b.returnCount {
	case 0:
		return nil, nil
	case 1:
		return out[0].Interface(), nil
	}
	tuple := make(python.Tuple, b.returnCount)
	for i := range tuple {
		tuple[i] = out[i].Interface()
	}
	return tuple, nil
}

// encodeResult encodes value as the daemon encodes the result of a Func.  A panic, of MarshalText
// for instance, is an error of the result and not of the method.
func encodeResult(result *Encoder, value any) {
	defer func() {
		if p := recover(); p != nil {
			result.Failed = traceback.OfPanic(p)
		}
	}()
	result.Value(value)
}
