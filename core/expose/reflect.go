package expose

import (
	"context"
	"encoding"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math"
	"reflect"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core/internal/iterator"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

var (
	contextType = reflect.TypeFor[context.Context]()
	errorType   = reflect.TypeFor[error]()
	kwargsType  = reflect.TypeFor[python.Kwargs]()
)

// reflectServant describes a Go value by its exported methods, and the fields that opts names. made
// says that a Factory has made the value.
func reflectServant(obj any, opts Options, made bool) (*Servant, error) {
	v := reflect.ValueOf(obj)
	if !v.IsValid() || (v.Kind() == reflect.Pointer && v.IsNil()) {
		return nil, fmt.Errorf("core: register: nil object")
	}
	s := &Servant{Class: className(v.Type())}
	if err := addMethods(s, v, opts, made); err != nil {
		return nil, fmt.Errorf("core: register %s: %w", s.Class, err)
	}
	if err := addFields(s, v, opts); err != nil {
		return nil, fmt.Errorf("core: register %s: %w", s.Class, err)
	}
	return s, nil
}

// className is the name without package and type parameters that error texts show.
func className(t reflect.Type) string {
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if t.Name() == "" {
		return "object"
	}
	return t.Name()
}

func addMethods(s *Servant, v reflect.Value, opts Options, made bool) error {
	names, params := maps.Clone(opts.Names), maps.Clone(opts.Params)
	unasked := notForCallers(v.Type(), made)
	for i := range v.NumMethod() {
		goName := v.Type().Method(i).Name
		name, renamed := names[goName]
		delete(names, goName)
		switch {
		case !renamed && unasked[goName]:
			continue
		case !renamed:
			name = python.FieldName(goName)
		case name == "" || name == "-":
			continue
		}
		m, err := reflectMethod(v, v.Type().Method(i).Func, name, params[name])
		if err != nil {
			return fmt.Errorf("method %s: %w (hide it with Names: %q: \"-\")", goName, err, goName)
		}
		if err := checkSignature(v.Type().Method(i).Type, 1); err != nil {
			return fmt.Errorf("method %s: %w", goName, err)
		}
		delete(params, name)
		s.Methods = append(s.Methods, m)
	}
	for _, name := range slices.Sorted(maps.Keys(names)) {
		return fmt.Errorf("option Names: there is no Go method %q", name)
	}
	for _, name := range slices.Sorted(maps.Keys(params)) {
		return fmt.Errorf("option Params: there is no method %q", name)
	}
	return nil
}

// reflectMethod describes a method of receiver.  fn is its function, whose first parameter is the
// receiver.
func reflectMethod(receiver, fn reflect.Value, name string, params []string) (Method, error) {
	t := fn.Type()
	b := &boundMethod{name: name, params: params, receiver: receiver, fn: fn, variadic: t.IsVariadic(), returnCount: t.NumOut()}
	b.takesCtx = t.NumIn() > 1 && t.In(1) == contextType
	b.types = parameterTypes(t)
	for _, in := range b.types {
		if !isValueType(in) {
			return Method{}, fmt.Errorf("a parameter of type %s cannot be sent", in)
		}
		b.scalars = append(b.scalars, scalarFields[in])
	}
	if n := t.NumOut(); n > 0 && t.Out(n-1) == errorType {
		b.returnsErr = true
		b.returnCount--
	}
	for i := range b.returnCount {
		out := t.Out(i)
		switch {
		case iterator.Is(out) && b.returnCount == 1:
			b.streams = true
		case iterator.Is(out):
			return Method{}, fmt.Errorf("an iterator (%s) has to be the only result, but for an error", out)
		case !isValueType(out):
			return Method{}, fmt.Errorf("a result of type %s cannot be sent", out)
		}
	}
	b.ordered = slices.ContainsFunc(b.types, python.KeepsOrder)
	m := Method{Name: name, Variadic: b.variadic, Streams: b.streams, Ordered: b.ordered, Func: b.call, types: b.types, code: fn.Pointer()}
	count := len(b.types)
	switch {
	case b.variadic:
		count--
		b.anyKwargs = b.types[count] == reflect.TypeFor[any]()
		m.Kwargs = b.anyKwargs
	case count > 0 && b.types[count-1] == kwargsType:
		count--
		m.Kwargs = true
	}
	if params != nil && len(params) != count {
		return Method{}, fmt.Errorf("option Params gives %d names for %d parameters", len(params), count)
	}
	m.Params = make([]Param, count)
	for i := range params {
		m.Params[i].Name = params[i]
	}
	m.Signature = b.signature(&m)
	// A result of an interface type may turn out to be an iterator, which an Encoder cannot stream.
	mayStream := b.streams || (b.returnCount == 1 && t.Out(0).Kind() == reflect.Interface)
	if !mayStream && !m.Ordered && !m.Variadic && !m.Kwargs {
		m.bound = b
	}
	return m, nil
}

// isValueType reports whether values of type t may cross the wire at all.
func isValueType(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Func, reflect.Chan, reflect.UnsafePointer:
		return false
	}
	return true
}

// convertArg converts arg to type t as python.Convert does, with a fast path for basic types.
func convertArg(t reflect.Type, arg any) (reflect.Value, error) {
	switch v := arg.(type) {
	case string, bool, float64, []byte:
		if reflect.TypeOf(v) == t {
			return reflect.ValueOf(v), nil
		}
	case int64:
		switch t {
		case reflect.TypeFor[int64]():
			return reflect.ValueOf(v), nil
		case reflect.TypeFor[int]():
			if v >= math.MinInt && v <= math.MaxInt {
				return reflect.ValueOf(int(v)), nil
			}
		}
	}
	out := reflect.New(t).Elem()
	return out, python.ConvertValue(out, arg, 0)
}

// addFields exposes the fields that opts names as attributes.  The daemon holds the object's locks
// while it reads or writes one.
func addFields(s *Servant, v reflect.Value, opts Options) error {
	if len(opts.Readable)+len(opts.Writable) == 0 {
		return nil
	}
	owner := reflect.Indirect(v)
	if owner.Kind() != reflect.Struct {
		return fmt.Errorf("options Readable and Writable are for structs, this is %s", owner.Type())
	}
	if opts.Lock == nil && !opts.Serial {
		return errors.New("fields need Lock or Serial, or else methods could change them while they are sent")
	}
	fields := python.Fields(owner.Type())
	names := slices.Concat(opts.Readable, opts.Writable)
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		i := slices.IndexFunc(fields, func(f python.Field) bool { return f.Name == name })
		if i < 0 {
			return fmt.Errorf("options Readable and Writable: there is no field %q%s", name, suggestField(fields, name))
		}
		f := objectField{name: name, owner: owner, index: fields[i].Index}
		t := owner.Type().FieldByIndex(f.index).Type
		if !iterator.Is(t) && !isValueType(t) {
			return fmt.Errorf("field %q: values of type %s cannot be sent", name, t)
		}
		if err := checkResult(t); err != nil {
			return fmt.Errorf("field %q: %w", name, err)
		}
		a := Attribute{Name: name, Ordered: python.KeepsOrder(t), Read: f.read}
		if slices.Contains(opts.Writable, name) {
			switch {
			case !owner.CanSet():
				return fmt.Errorf("option Writable names %q: register a pointer, callers would change a copy", name)
			case iterator.Is(t):
				return fmt.Errorf("option Writable names %q: an iterator can only be read", name)
			}
			if err := python.CheckReceived(t); err != nil {
				return fmt.Errorf("field %q: %w", name, err)
			}
			a.Write = f.write
		}
		s.Attributes = append(s.Attributes, a)
	}
	return nil
}

// suggestField returns a hint with the exposed name if name is a field's Go name, and otherwise "".
func suggestField(fields []python.Field, name string) string {
	if exposed := python.FieldName(name); slices.ContainsFunc(fields, func(f python.Field) bool { return f.Name == exposed }) {
		return fmt.Sprintf(", but %q", exposed)
	}
	return ""
}

// objectField is a field of a registered struct.
type objectField struct {
	name  string
	owner reflect.Value
	index []int
}

// value returns the field.  It is looked up each time, because an embedded pointer on its path may
// change.
func (f *objectField) value() (reflect.Value, error) {
	v, err := f.owner.FieldByIndexErr(f.index)
	if err != nil {
		return v, python.AttributeError.New("attribute '%s' is part of an embedded struct that is nil", f.name)
	}
	return v, nil
}

func (f *objectField) read(context.Context) (any, error) {
	v, err := f.value()
	if err != nil {
		return nil, err
	}
	return v.Interface(), nil
}

func (f *objectField) write(_ context.Context, value any) error {
	v, err := f.value()
	if err != nil {
		return err
	}
	var converted reflect.Value
	if value == nil && v.Kind() != reflect.Pointer && v.Kind() != reflect.Interface {
		err = python.Mismatch(v, value) // even for a map, since methods could not write to a nil one
	} else if value, err = python.PrepareArgument(v.Type(), value); err == nil {
		converted, err = convertArg(v.Type(), value)
	}
	if err != nil {
		return python.TypeError.New("attribute '%s': %v", f.name, err)
	}
	v.Set(converted)
	return nil
}

// plumbing lists the interfaces through which libraries handle a value.  Their methods are hidden,
// as Pyro5 hides Python's special methods (__str__, __reduce__ and others).
var plumbing = []reflect.Type{
	errorType, reflect.TypeFor[fmt.Stringer](), reflect.TypeFor[fmt.GoStringer](), reflect.TypeFor[fmt.Formatter](),
	reflect.TypeFor[encoding.TextMarshaler](), reflect.TypeFor[encoding.TextUnmarshaler](), reflect.TypeFor[encoding.TextAppender](),
	reflect.TypeFor[encoding.BinaryMarshaler](), reflect.TypeFor[encoding.BinaryUnmarshaler](), reflect.TypeFor[encoding.BinaryAppender](),
	reflect.TypeFor[json.Marshaler](), reflect.TypeFor[json.Unmarshaler](), reflect.TypeFor[json.MarshalerTo](), reflect.TypeFor[json.UnmarshalerFrom](),
	reflect.TypeFor[slog.LogValuer](), reflect.TypeFor[python.BytesAppender](),
}

// notForCallers returns the exported methods of t that are hidden unless Options.Names lists them:
// those of a plumbing interface, those promoted from an embedded type of another package, such as
// Lock of a sync.Mutex, and Close of a factory's object, which the daemon calls.
//
// Reflection cannot tell a promoted method from a method of t that shadows it, so both are hidden.
func notForCallers(t reflect.Type, fromFactory bool) map[string]bool {
	unasked := make(map[string]bool)
	add := func(t reflect.Type) {
		for method := range t.Methods() {
			unasked[method.Name] = true
		}
	}
	for _, i := range plumbing {
		if t.Implements(i) {
			add(i)
		}
	}
	if closer := reflect.TypeFor[io.Closer](); fromFactory && t.Implements(closer) {
		add(closer)
	}
	seen := make(map[reflect.Type]bool)
	var embedded func(t reflect.Type)
	embedded = func(t reflect.Type) {
		if t.Kind() != reflect.Struct || seen[t] {
			return
		}
		seen[t] = true
		for f := range t.Fields() {
			base := withoutPointers(f.Type)
			switch {
			case !f.Anonymous:
			case base.PkgPath() == t.PkgPath():
				embedded(base)
			case base.Kind() == reflect.Interface:
				add(base)
			default:
				add(reflect.PointerTo(base))
			}
		}
	}
	embedded(withoutPointers(t))
	return unasked
}

func withoutPointers(t reflect.Type) reflect.Type {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	return t
}
