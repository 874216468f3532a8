package expose

import (
	"context"
	"fmt"
	"reflect"
	"runtime"
	"strings"
	"unicode"
)

// Servant describes an object member by member, where reflection cannot (default values, keyword
// arguments, names that Go cannot express).  It is registered like any other object.
type Servant struct {
	// Class is the type's name in error texts, as in "'Bank' object has no attribute 'x'".
	Class      string
	Doc        string // docstring of the object
	Methods    []Method
	Attributes []Attribute
	// Interface may be a nil pointer to the Go interface that the methods stand for.  Registration
	// then checks the types of their parameters and results, as it does for a Go value.
	Interface any
}

// Param is a parameter of a [Method].
type Param struct {
	Name     string // empty for a positional-only parameter
	Optional bool
	Default  any // the value when Optional and not given
}

// Method is one callable member of a [Servant].  Func gets exactly one value per Param, in their
// order, bound from positional and keyword arguments as Python does, followed by the surplus if
// Variadic.  A wrong arity or keyword never reaches it: the caller gets a TypeError with Python's
// text.
type Method struct {
	Name     string
	Params   []Param
	Variadic bool
	// Kwargs takes keyword arguments that no parameter is named after, as Python's **kwargs.  They
	// are the last value that Func gets, a [python.Kwargs] that may be empty; Direct reads them
	// with [Decoder.Kwargs].
	Kwargs   bool
	Oneway   bool
	Contract Contract
	Func     func(ctx context.Context, args []any) (any, error)
	// Together, if not nil, runs consecutive calls of this method in a batch at once, in place of
	// Func.  It gets the arguments of each call as Func would.  It returns the results of the calls
	// before the first failure, and the error of that failure; the calls after it must not run.
	Together func(ctx context.Context, calls [][]any) (results []any, err error)
	// Streams says that the result is an iterator (iter.Seq, iter.Seq2).  The context then lasts
	// until the item stream has ended.  The caller's deadline applies only to the call, not to the
	// stream.
	Streams bool
	// Direct, in place of Func, reads its arguments and writes its one result without boxing them.
	// It is for generated skeletons.
	Direct func(ctx context.Context, args *Decoder, result *Encoder) error
	// Ordered preserves the order of dicts among the arguments: Func gets each as a [python.Dict],
	// even one with text keys.  Direct needs it to read a Dict or a [python.Ordered].
	Ordered bool
	// Waits declares that the method usually blocks, on a disk or another server.  On a multiplexed
	// connection it then gets its own goroutine from the first call on, until it proves to be fast.
	// Without Waits, the daemon detects that by itself, once a call has held up its connection for
	// some milliseconds.
	Waits bool
	// Signature and Doc are for introspection, see [Details].  An empty Signature is derived from
	// Params.
	Signature, Doc string
	// Like may be the expression of the Go method that this one stands for, such as Calculator.Add.
	// It is never called.  Its parameters get the rules of [python.PrepareArgument], as those of a
	// Go value's methods do.  Generated skeletons set it.
	Like any

	types []reflect.Type // of the Go method's parameters, see parameterTypes; nil if they are unknown

	code uintptr // entry point of the Go method, if Func or Direct only wraps it

	// bound is the Go method behind Func, if it can also be called with encoded arguments.  Whoever
	// may have replaced Func clears it, or calls would bypass the new Func.
	bound *boundMethod
	// isIntercepted says that Func wraps the Go method in an interceptor.
	isIntercepted bool
}

// Attribute is a readable, perhaps writable member of a [Servant].
type Attribute struct {
	Name string
	Read func(ctx context.Context) (any, error)
	// Write is nil if the attribute is read-only; the caller gets an AttributeError.
	Write func(ctx context.Context, value any) error
	// Ordered preserves the order of dicts in the value for Write, as Method.Ordered does.
	Ordered bool
}

// Run runs the method with the values of its parameters, see [Method.Bind].
func (m *Method) Run(ctx context.Context, values []any) (any, error) {
	if m.Direct != nil {
		return m.runDirect(ctx, values)
	}
	return m.Func(ctx, values)
}

// RunsEncoded reports whether [Method.RunEncoded] can run the method.  It is for package core.
func (m *Method) RunsEncoded() bool { return m.Direct != nil || m.bound != nil }

// RunEncoded runs the method with one MessagePack argument per parameter, and encodes its result.
// It is for package core.
func (m *Method) RunEncoded(ctx context.Context, args *Decoder, result *Encoder) error {
	if m.Direct != nil {
		return m.Direct(ctx, args, result)
	}
	if m.isIntercepted {
		return m.runIntercepted(ctx, args, result)
	}
	return m.bound.callEncoded(ctx, m, args, result)
}

// Place returns the source location of the method as a line of a traceback.  It stands in for the
// stack, which Go errors do not have.
func (m *Method) Place() []string {
	code := m.code
	if code == 0 {
		code = codeOf(m.Func, m.Direct)
	}
	f := runtime.FuncForPC(code)
	if f == nil {
		return nil
	}
	file, line := f.FileLine(code)
	return []string{fmt.Sprintf("File %q, line %d, in %s", file, line, f.Name())}
}

// privateDunders are the names with two underscores on both sides that Pyro5 never exposes
// (server.py, _private_dunder_methods).
var privateDunders = map[string]bool{
	"__init__": true, "__init_subclass__": true, "__class__": true, "__module__": true, "__weakref__": true, "__call__": true,
	"__new__": true, "__del__": true, "__repr__": true, "__str__": true, "__format__": true, "__nonzero__": true, "__bool__": true,
	"__coerce__": true, "__cmp__": true, "__eq__": true, "__ne__": true, "__hash__": true, "__ge__": true, "__gt__": true,
	"__le__": true, "__lt__": true, "__dir__": true, "__enter__": true, "__exit__": true, "__copy__": true, "__deepcopy__": true,
	"__sizeof__": true, "__getattr__": true, "__setattr__": true, "__hasattr__": true, "__getattribute__": true,
	"__delattr__": true, "__instancecheck__": true, "__subclasscheck__": true, "__getinitargs__": true, "__getnewargs__": true,
	"__getstate__": true, "__setstate__": true, "__reduce__": true, "__reduce_ex__": true, "__subclasshook__": true,
}

// IsPrivate reports whether Pyro5 refuses to expose a member of that name.
func IsPrivate(name string) bool {
	if !strings.HasPrefix(name, "_") {
		return false
	}
	dunder := len(name) > 4 && strings.HasPrefix(name, "__") && strings.HasSuffix(name, "__")
	return !dunder || privateDunders[name]
}

// isIdentifier reports whether name is an identifier, as far as it matters: no dots, no blanks,
// nothing that breaks annotation PCCT.
func isIdentifier(name string) bool {
	for i, r := range name {
		if r != '_' && !unicode.IsLetter(r) && (i == 0 || !unicode.IsDigit(r)) {
			return false
		}
	}
	return name != ""
}
