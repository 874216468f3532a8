package python

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"reflect"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/paniclog"
)

// The registry of types is global to the process, as Pyro's is (Pyro5 docs, "Customizing
// serialization"), because values are also encoded and decoded outside of any proxy or daemon.

// typeRegistry maps registered types to Python classes.  It is immutable: a registration replaces
// it by a copy.
type typeRegistry struct {
	classes    map[string]*classCodec       // keyed by class name, for decoding
	types      map[reflect.Type]*classCodec // keyed by Go type without pointers, for encoding
	exceptions map[ExceptionClass]*errorCodec
	errors     map[reflect.Type]*errorCodec // keyed by Go type without pointers
	values     map[error]ExceptionClass     // sentinel errors, such as io.EOF
}

var (
	registryMu sync.Mutex // held while registry is replaced
	registry   atomic.Pointer[typeRegistry]
)

// classCodec converts between a Go type and the instances of a Python class.
type classCodec struct {
	class  string
	typ    reflect.Type // the registered type, which decoding produces
	encode func(v reflect.Value) (map[string]any, error)
	decode func(attrs map[string]any) (reflect.Value, error)
}

// errorCodec converts between a Go error and the exceptions of a Python class.
type errorCodec struct {
	class ExceptionClass
	typ   reflect.Type
	value error // the sentinel error; set instead of typ
}

// RegisterClass makes values of T, a struct or a pointer to one, travel as instances of a Python
// class, "bank.Account" for instance: in arguments, results and attributes, at any depth, with
// every serializer.  The exported fields are the attributes, under snake_case names or those of
// `pyro:"name"` tags, as for other structs.
//
// An object of the class is read as a T; if its attributes do not fit, it stays a [ClassDict], and
// [Convert] into a T says why.  Both T and *T are written.  A type can have several classes, of
// which the first is written.
//
// A stock Python program has to know the class as well: register_dict_to_class reads it,
// register_class_to_dict writes a class name of one's choice (Pyro5 docs, "Customizing
// serialization").  Without the latter, Python writes the module and the name of the class.
//
// Call RegisterClass at the start of the program, before any value is read.  It panics if class is
// one of Pyro's own, if T has no fields, if a json tag hides or renames a field that has no pyro
// tag, or if [RegisterClassFuncs] has registered T for another class.  It is safe for concurrent use.
func RegisterClass[T any](class string) {
	typ := reflect.TypeFor[T]()
	base := baseType(typ)
	if base.Kind() != reflect.Struct {
		panic(fmt.Sprintf("core: register class %s: %s is no struct", class, typ))
	}
	if len(Fields(base)) == 0 && base.NumField() > 0 {
		panic(fmt.Sprintf("core: register class %s: %s has no exported fields", class, typ))
	}
	if err := checkTags(base); err != nil {
		panic(fmt.Sprintf("core: register class %s: %v", class, err))
	}
	registerClass(&classCodec{class: class, typ: typ})
}

// RegisterClassFuncs is like RegisterClass, for a T of any kind with a custom mapping to attributes.
// encode returns the attributes of a value.  decode builds a value from attributes, and may retain
// the map.  Both must be safe for concurrent use.
func RegisterClassFuncs[T any](class string, encode func(T) (map[string]any, error), decode func(map[string]any) (T, error)) {
	registerClass(&classCodec{
		class: class,
		typ:   reflect.TypeFor[T](),
		encode: func(v reflect.Value) (map[string]any, error) {
			return encode(v.Interface().(T))
		},
		decode: func(attrs map[string]any) (reflect.Value, error) {
			v, err := decode(attrs)
			return reflect.ValueOf(&v).Elem(), err
		},
	})
}

// RegisterError sends errors of type E, a struct or a pointer to one, as exceptions of a class.  In
// the other direction, errors.As finds an E in the [Exception] that a call returns if that has the
// class.
//
// The exported fields of E are attributes of the exception, both ways.  A field that is tagged
// `pyro:"args"` has the exception's args; without it they are the text of the error.  Python makes
// exceptions of its builtins and of Pyro's own classes; for others its program has to use
// register_dict_to_class.
//
// It panics as [RegisterClass] does.
func RegisterError[E error](class ExceptionClass) {
	typ := reflect.TypeFor[E]()
	if baseType(typ).Kind() != reflect.Struct {
		panic(fmt.Sprintf("core: register exception %s: %s is no struct", class, typ))
	}
	if err := checkTags(baseType(typ)); err != nil {
		panic(fmt.Sprintf("core: register exception %s: %v", class, err))
	}
	registerException(&errorCodec{class: class, typ: typ})
}

// RegisterErrorValue makes err, a variable such as io.EOF, travel as an exception of a class:
// errors that wrap it are sent as that class with their text, and errors.Is finds err in exceptions
// of that class that a call returns.  It panics as [RegisterClass] does.
func RegisterErrorValue(class ExceptionClass, err error) {
	if err == nil || !reflect.TypeOf(err).Comparable() {
		panic(fmt.Sprintf("core: register exception %s: error %T cannot be compared", class, err))
	}
	registerException(&errorCodec{class: class, value: err})
}

func registerClass(c *classCodec) {
	base := baseType(c.typ)
	switch {
	case c.class == "", isOwnClass(pyro5Class(c.class)):
		panic(fmt.Sprintf("core: register class %q: it is Pyro's own", c.class))
	case base.Kind() == reflect.Interface, base.PkgPath() == "", isOwnType(base):
		panic(fmt.Sprintf("core: register class %s: %s cannot have a class", c.class, c.typ))
	}
	changeRegistry(func(r *typeRegistry) {
		if old := r.classes[c.class]; old != nil && (old.typ != c.typ || old.encode != nil || c.encode != nil) {
			panic(fmt.Sprintf("core: register class %s: it is %s already", c.class, old.typ))
		}
		r.classes[c.class] = c
		first := r.types[base]
		if first == nil {
			r.types[base] = c
		} else if first.typ != c.typ {
			panic(fmt.Sprintf("core: register class %s: %s has class %s already", c.class, first.typ, first.class))
		}
	})
}

// isOwnClass reports whether class is one of Pyro's own, which have a fixed encoding.
func isOwnClass(class string) bool {
	return class == uriClass || class == proxyClass || strings.HasPrefix(class, errorsPrefix)
}

var ownTypes = []reflect.Type{timeType, dateType, durationType, bigIntType, uriType, reflect.TypeFor[Ellipsis](), reflect.TypeFor[Tuple](),
	reflect.TypeFor[Set](), reflect.TypeFor[FrozenSet](), reflect.TypeFor[Dict](), classDictType,
	reflect.TypeFor[ProxyState](), reflect.TypeFor[Kwargs]()}

// isOwnType reports whether t already has a special encoding, and so cannot be registered.
func isOwnType(t reflect.Type) bool {
	for _, p := range []reflect.Type{t, reflect.PointerTo(t)} {
		if p.Implements(reflect.TypeFor[error]()) || p.Implements(reflect.TypeFor[Marshaler]()) || p.Implements(reflect.TypeFor[BytesAppender]()) {
			return true
		}
	}
	return slices.Contains(ownTypes, t)
}

func registerException(c *errorCodec) {
	if c.class == "" {
		panic("core: register an exception without a class")
	}
	changeRegistry(func(r *typeRegistry) {
		if old := r.exceptions[c.class]; old != nil && *old != *c {
			panic(fmt.Sprintf("core: register exception %s: it is registered already", c.class))
		}
		r.exceptions[c.class] = c
		if c.value != nil {
			if class := r.values[c.value]; class != "" && class != c.class {
				panic(fmt.Sprintf("core: register exception %s: the error is %s already", c.class, class))
			}
			r.values[c.value] = c.class
			return
		}
		base := baseType(c.typ)
		if first := r.errors[base]; first == nil {
			r.errors[base] = c
		} else if first.typ != c.typ {
			panic(fmt.Sprintf("core: register exception %s: %s has class %s already", c.class, first.typ, first.class))
		}
	})
}

// changeRegistry applies change to a copy of the registry, and then publishes the copy.
func changeRegistry(change func(*typeRegistry)) {
	registryMu.Lock()
	defer registryMu.Unlock()
	r := new(typeRegistry)
	if old := registry.Load(); old != nil {
		*r = *old
	}
	r.classes, r.types = cloned(r.classes), cloned(r.types)
	r.exceptions, r.errors, r.values = cloned(r.exceptions), cloned(r.errors), cloned(r.values)
	change(r)
	registry.Store(r)
}

func cloned[K comparable, V any](m map[K]V) map[K]V {
	if m == nil {
		return make(map[K]V)
	}
	return maps.Clone(m)
}

func baseType(t reflect.Type) reflect.Type {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	return t
}

// registeredClass returns the dict that stands for v if its type is registered.  v is no nil
// pointer.
func registeredClass(v any) (d Dict, ok bool, err error) {
	r := registry.Load()
	if r == nil || len(r.types) == 0 {
		return nil, false, nil
	}
	rv := reflect.ValueOf(v)
	c := r.types[baseType(rv.Type())]
	if c == nil {
		return nil, false, nil
	}
	if rv, ok = asType(c.typ, rv); !ok {
		return nil, false, nil // a pointer to a pointer; reduce comes back with the inner one
	}
	d, err = c.dict(rv)
	return d, true, err
}

// asType converts v to type t by adding or removing at most one pointer.  It returns false if it
// cannot.
func asType(t reflect.Type, v reflect.Value) (reflect.Value, bool) {
	switch {
	case v.Type() == t:
		return v, true
	case v.Kind() == reflect.Pointer && v.Type().Elem() == t:
		return v.Elem(), !v.IsNil()
	case t.Kind() == reflect.Pointer && t.Elem() == v.Type():
		p := reflect.New(v.Type())
		p.Elem().Set(v)
		return p, true
	}
	return v, false
}

func (c *classCodec) dict(v reflect.Value) (d Dict, err error) {
	d = Dict{{classKey, c.class}}
	if c.encode == nil {
		v = reflect.Indirect(v)
		return appendFields(d, v, Fields(v.Type())), nil
	}
	defer c.recoverAs(&err)
	attrs, err := c.encode(v)
	if err != nil {
		return nil, fmt.Errorf("class %s: %w", c.class, err)
	}
	for _, p := range sortedItems(attrs) {
		if p.Key != classKey {
			d = append(d, p)
		}
	}
	return d, nil
}

// value makes a value of the attributes that were read.
func (c *classCodec) value(attrs map[string]any, depth int) (v reflect.Value, err error) {
	if c.decode == nil {
		v = reflect.New(c.typ).Elem()
		return v, ConvertValue(v, attrs, depth)
	}
	defer c.recoverAs(&err)
	if v, err = c.decode(attrs); err != nil {
		err = fmt.Errorf("class %s: %w", c.class, err)
	}
	return v, err
}

// converterPanics logs to [slog.Default], because the registry belongs to no proxy or daemon.
var converterPanics paniclog.Log

// recoverAs, when deferred, logs a panic of the class's converter and stores it in err.
func (c *classCodec) recoverAs(err *error) {
	if p := recover(); p != nil {
		converterPanics.RecordAs(context.Background(), "panic in a converter", slog.String("class", c.class),
			slog.Any("panic", p), slog.String("stack", string(debug.Stack())))
		*err = fmt.Errorf("class %s: panic: %v", c.class, p)
	}
}

// classRead returns the value of a registered class, or else c itself.
func classRead(c ClassDict) any {
	r := registry.Load()
	if r == nil {
		return c
	}
	codec := r.classes[c.Class]
	if codec == nil {
		return c
	}
	v, err := codec.value(c.Attrs, 0)
	if err != nil {
		return c
	}
	return v.Interface()
}

// convertClass decodes an object into dst, if RegisterClassFuncs has registered its class for dst's
// type.  Otherwise done is false.
func convertClass(dst reflect.Value, c ClassDict, depth int) (done bool, err error) {
	r := registry.Load()
	if r == nil {
		return false, nil
	}
	codec := r.classes[c.Class]
	if codec == nil || codec.decode == nil || baseType(codec.typ) != dst.Type() {
		return false, nil
	}
	v, err := codec.value(c.Attrs, depth)
	if err != nil {
		return true, err
	}
	v, ok := asType(dst.Type(), v)
	if ok {
		dst.Set(v)
	}
	return ok, nil
}

// objectOf returns the object that a value of a registered type stands for.
func objectOf(v any) (ClassDict, bool, error) {
	d, ok, err := registeredClass(v)
	if !ok || err != nil {
		return ClassDict{}, ok, err
	}
	c := ClassDict{Class: d[0].Value.(string), Attrs: make(map[string]any, len(d)-1)}
	for _, p := range d[1:] {
		c.Attrs[p.Key.(string)] = p.Value
	}
	return c, true, nil
}

// argsField is the name of the field of an error type that has the arguments of the exception.
const argsField = "args"

// registeredError returns the exception for err if err wraps a registered error, and no exception
// comes before that in the chain.
func registeredError(err error) *Exception {
	r := registry.Load()
	if r == nil || len(r.exceptions) == 0 {
		return nil
	}
	e, _ := r.exception(err, err)
	return e
}

// exception searches the chain of err for a registered error.  whole is the outermost error, which
// supplies the text.  done is true if the search is over.
func (r *typeRegistry) exception(err, whole error) (e *Exception, done bool) {
	if _, ok := err.(*Exception); ok || err == nil {
		return nil, ok
	}
	v := reflect.ValueOf(err)
	if v.Comparable() && r.values[err] != "" {
		return r.values[err].New("%s", whole.Error()), true
	}
	if c := r.errors[baseType(v.Type())]; c != nil {
		if v, ok := asType(c.typ, v); ok {
			return c.exception(v, whole), true
		}
	}
	switch x := err.(type) {
	case interface{ Unwrap() error }:
		return r.exception(x.Unwrap(), whole)
	case interface{ Unwrap() []error }:
		for _, part := range x.Unwrap() {
			if e, done := r.exception(part, whole); done {
				return e, true
			}
		}
	}
	return nil, false
}

func (c *errorCodec) exception(v reflect.Value, whole error) *Exception {
	e := &Exception{Class: c.class}
	v = reflect.Indirect(v)
	if !v.IsValid() {
		return c.class.New("%s", whole.Error())
	}
	hasArgs := false
	for _, p := range appendFields(nil, v, Fields(v.Type())) {
		if p.Key == argsField {
			hasArgs = true
			e.Args = argsOf(p.Value)
			continue
		}
		if e.Attributes == nil {
			e.Attributes = make(map[string]any)
		}
		e.Attributes[p.Key.(string)] = p.Value
	}
	if !hasArgs {
		e.Args = []any{whole.Error()}
	}
	return e
}

// argsOf returns v if it is a list, and otherwise a list of v alone.
func argsOf(v any) []any {
	reduced, err := reduce(v)
	if items, ok := Sequence(reduced); ok && err == nil {
		return items
	}
	return []any{v}
}

// registeredCause returns the error of a registered type that e stands for; nil if there is none,
// or its attributes do not fit.
func registeredCause(e *Exception) error {
	r := registry.Load()
	if r == nil {
		return nil
	}
	c := r.exceptions[e.Class]
	switch {
	case c == nil:
		return nil
	case c.value != nil:
		return c.value
	}
	v := reflect.New(baseType(c.typ)).Elem()
	if convertFields(v, e) != nil {
		return nil
	}
	typed, ok := asType(c.typ, v)
	if !ok {
		return nil
	}
	cause, _ := typed.Interface().(error)
	return cause
}

// convertFields sets the fields of an error type.
func convertFields(v reflect.Value, e *Exception) error {
	attrs := maps.Clone(e.Attributes)
	if attrs == nil {
		attrs = make(map[string]any)
	}
	attrs[argsField] = e.Args
	return convertItems(v, attrs, 0)
}
