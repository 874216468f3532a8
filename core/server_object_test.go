package core

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// shape has methods of every supported form.
type shape struct {
	Name     string
	Renamed  int `pyro:"other"`
	Hidden   int `pyro:"-"`
	Callback func()
	inner
}

type inner struct{ Depth int }

func (*shape) HTTPServer() string                            { return "http" }
func (*shape) GetURL() string                                { return "url" }
func (*shape) ID() int                                       { return 1 }
func (*shape) Utf8Text(context.Context) string               { return "text" }
func (*shape) Nothing()                                      {}
func (*shape) OnlyError(fail bool) error                     { return errorIf(fail) }
func (*shape) Two(fail bool) (int, string, error)            { return 1, "x", errorIf(fail) }
func (*shape) Any(v any) string                              { return fmt.Sprintf("%T", v) }
func (*shape) Struct(p struct{ X, Y float64 }) float64       { return p.X + p.Y }
func (*shape) Map(m map[string]int) int                      { return m["x"] }
func (*shape) Bytes(b []byte) int                            { return len(b) }
func (*shape) Many(ctx context.Context, s ...string) (n int) { return len(s) }
func (*shape) Small(n int8) int8                             { return n }
func (*shape) Pointer(p *int) bool                           { return p == nil }
func (*shape) NilError() *python.Exception                   { return nil }
func (*shape) TypedNil() error                               { var e *python.Exception; return e }
func (*shape) Wrapped() error                                { return fmt.Errorf("outer: %w", python.ValueError) }
func (*shape) Later() error                                  { return errors.Join(python.NamingError.New("inner"), errors.New("other")) }

func errorIf(fail bool) error {
	if fail {
		return python.KeyError.New("k")
	}
	return nil
}

func TestReflectServant(t *testing.T) {
	t.Parallel()
	o, err := newObject(&shape{Name: "n"}, expose.Options{Names: map[string]string{"ID": "ident", "Later": "", "Nothing": "-"},
		Readable: []string{"depth", "name", "other"}, Serial: true})
	if err != nil {
		t.Fatal(err)
	}
	wantMethods := []string{"any", "bytes", "get_url", "http_server", "ident", "many", "map", "nil_error", "only_error", "pointer", "small", "struct",
		"two", "typed_nil", "utf8_text", "wrapped"}
	if !slices.Equal(o.meta.Methods, wantMethods) {
		t.Errorf("methods:\n got %v\nwant %v", o.meta.Methods, wantMethods)
	}
	if want := []string{"depth", "name", "other"}; !slices.Equal(o.meta.Attrs, want) || o.Class != "shape" {
		t.Errorf("class %s, attributes %v, want %v", o.Class, o.meta.Attrs, want)
	}
	for _, test := range []struct {
		method string
		args   []any
		want   any
		err    string
	}{
		{method: "http_server", want: "http"},
		{method: "utf8_text", want: "text"},
		{method: "only_error", args: []any{false}, want: nil},
		{method: "only_error", args: []any{true}, err: "KeyError: k"},
		{method: "two", args: []any{false}, want: python.Tuple{1, "x"}},
		{method: "two", args: []any{true}, err: "KeyError: k"},
		{method: "any", args: []any{int64(1)}, want: "int64"},
		{method: "any", args: []any{nil}, want: "<nil>"},
		{method: "struct", args: []any{map[string]any{"x": 1.5, "y": int64(2)}}, want: 3.5},
		{method: "map", args: []any{map[string]any{"x": int64(2)}}, want: 2},
		{method: "bytes", args: []any{[]byte("abc")}, want: 3},
		{method: "many", args: []any{"a", "b"}, want: 2},
		{method: "many", want: 0},
		{method: "many", args: []any{"a", int64(1)}, err: "TypeError: many() argument 2: got int 1, want string"},
		{method: "small", args: []any{int64(127)}, want: int8(127)},
		{method: "small", args: []any{int64(128)}, err: "TypeError: small() argument 1: got int 128,"},
		{method: "pointer", args: []any{nil}, want: true},
		{method: "typed_nil", err: "RuntimeError: *python.Exception without text"},
		{method: "wrapped", err: "ValueError: outer: builtins.ValueError"},
	} {
		got, err := o.run(&servedCall{Context: t.Context()}, python.Request{Method: test.method, Args: test.args}, 0)
		if test.err != "" {
			if err == nil || !strings.HasPrefix(python.ExceptionOf(err).Error(), test.err) {
				t.Errorf("%s%v: got %v, %v, want %s", test.method, test.args, got, err, test.err)
			}
			continue
		}
		if err != nil || !reflect.DeepEqual(got, test.want) {
			t.Errorf("%s%v: got %#v, %v, want %#v", test.method, test.args, got, err, test.want)
		}
	}
}

// Types that cannot be exposed as they are.
type (
	clashing       struct{}
	iterating      struct{}
	streaming      struct{}
	channels       struct{}
	empty          struct{ _ int }
	fieldAndMethod struct{ Size int }
)

func (clashing) GetURL()                      {}
func (clashing) GetUrl()                      {}
func (iterating) Items() (iter.Seq[int], int) { return nil, 0 }
func (streaming) Feed(c chan int)             {}
func (channels) Items() <-chan int            { return nil }
func (*fieldAndMethod) Size_() int            { return 0 }

func TestRegisterRefuses(t *testing.T) {
	t.Parallel()
	nothing := func(context.Context, []any) (any, error) { return nil, nil }
	read := func(context.Context) (any, error) { return nil, nil }
	method := func(name string) *expose.Servant {
		return &expose.Servant{Class: "S", Methods: []expose.Method{{Name: name, Func: nothing}}}
	}
	for _, test := range []struct {
		name string
		obj  any
		opts expose.Options
		want string
	}{
		{name: "nil", obj: nil, want: "nil object"},
		{name: "nil pointer", obj: (*shape)(nil), want: "nil object"},
		{name: "nil servant", obj: (*expose.Servant)(nil), want: "nil servant"},
		{name: "clash", obj: clashing{}, want: `two members are called "get_url"`},
		{name: "iterator", obj: iterating{}, want: "method Items: an iterator (iter.Seq[int]) has to be the only result"},
		{name: "channel parameter", obj: streaming{}, want: "method Feed: a parameter of type chan int cannot be sent"},
		{name: "channel result", obj: channels{}, want: `a result of type <-chan int cannot be sent (hide it with Names: "Items": "-")`},
		{name: "nothing exposed", obj: &empty{}, want: "nothing to expose"},
		{name: "no members", obj: 5, want: "nothing to expose"},
		{name: "renamed to private", obj: &shape{}, opts: expose.Options{Names: map[string]string{"ID": "_id"}}, want: "exposing private names"},
		{name: "renamed to dots", obj: &shape{}, opts: expose.Options{Names: map[string]string{"ID": "a.b"}}, want: `"a.b" is not a name`},
		{name: "renamed to a clash", obj: &shape{}, opts: expose.Options{Names: map[string]string{"ID": "get_url"}}, want: `two members are called "get_url"`},
		{name: "field and method", obj: &fieldAndMethod{}, opts: expose.Options{Names: map[string]string{"Size_": "size"}, Readable: []string{"size"}, Serial: true},
			want: `two members are called "size"`},
		{name: "unknown Go name", obj: &shape{}, opts: expose.Options{Names: map[string]string{"Nope": "x"}}, want: `no Go method "Nope"`},
		{name: "unknown params", obj: &shape{}, opts: expose.Options{Params: map[string][]string{"nope": nil}}, want: `no method "nope"`},
		{name: "too few params", obj: &shape{}, opts: expose.Options{Params: map[string][]string{"any": {}}}, want: "gives 0 names for 1 parameters"},
		{name: "field without a lock", obj: &shape{}, opts: expose.Options{Readable: []string{"name"}}, want: "fields need Lock or Serial"},
		{name: "unknown field", obj: &shape{}, opts: expose.Options{Readable: []string{"nope"}, Serial: true}, want: `there is no field "nope"`},
		{name: "Go name of a field", obj: &shape{}, opts: expose.Options{Writable: []string{"Name"}, Serial: true}, want: `there is no field "Name", but "name"`},
		{name: "hidden field", obj: &shape{}, opts: expose.Options{Readable: []string{"hidden"}, Serial: true}, want: `there is no field "hidden"`},
		{name: "field that cannot be sent", obj: &shape{}, opts: expose.Options{Readable: []string{"callback"}, Serial: true}, want: "values of type func() cannot be sent"},
		{name: "writable copy", obj: struct{ X int }{}, opts: expose.Options{Writable: []string{"x"}, Serial: true}, want: `"x": register a pointer`},
		{name: "writable iterator", obj: &streamer{}, opts: expose.Options{Writable: []string{"squares"}, Serial: true}, want: "an iterator can only be read"},
		{name: "field of an int", obj: new(int), opts: expose.Options{Readable: []string{"x"}, Serial: true}, want: "are for structs, this is int"},
		{name: "fields of a servant", obj: method("x"), opts: expose.Options{Readable: []string{"x"}, Serial: true}, want: "a Servant has its own"},
		{name: "lock of many", obj: &expose.Factory{Like: &shape{}, New: func(context.Context) (any, error) { return &shape{}, nil }}, opts: expose.Options{Lock: new(sync.Mutex)},
			want: "a factory makes many: use Serial"},
		{name: "unknown oneway", obj: &shape{}, opts: expose.Options{Oneway: []string{"nope"}}, want: `unknown method "nope"`},
		{name: "unknown contract", obj: &shape{}, opts: expose.Options{Contracts: map[string]expose.Contract{"nope": 1}}, want: `unknown method "nope"`},
		{name: "private dunder", obj: method("__call__"), want: "exposing private names"},
		{name: "blank in a name", obj: method("a b"), want: "is not a name"},
		{name: "no name", obj: method(""), want: "is not a name"},
		{name: "digit first", obj: method("1a"), want: "is not a name"},
		{name: "no Func", obj: &expose.Servant{Class: "S", Methods: []expose.Method{{Name: "x"}}}, want: `method "x" has no Func`},
		{name: "Func and Direct", obj: &expose.Servant{Class: "S", Methods: []expose.Method{{Name: "x",
			Func:   func(context.Context, []any) (any, error) { return nil, nil },
			Direct: func(context.Context, *expose.Decoder, *expose.Encoder) error { return nil }}}}, want: `method "x" has Func and Direct`},
		{name: "no Read", obj: &expose.Servant{Class: "S", Attributes: []expose.Attribute{{Name: "x"}}}, want: `attribute "x" has no Read`},
		{name: "attribute and method", obj: &expose.Servant{Class: "S", Methods: []expose.Method{{Name: "x", Func: nothing}}, Attributes: []expose.Attribute{{Name: "x", Read: read}}},
			want: `two members are called "x"`},
		{name: "names for a servant", obj: method("x"), opts: expose.Options{Names: map[string]string{"X": "y"}}, want: "a Servant has its own"},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			_, err := newObject(test.obj, test.opts)
			if err == nil || !strings.Contains(err.Error(), test.want) {
				t.Errorf("got %v, want %s", err, test.want)
			}
		})
	}
}

// TestServantOptions has a servant whose options add to what it says itself, which stays as it was.
func TestServantOptions(t *testing.T) {
	t.Parallel()
	s := &expose.Servant{Class: "S", Methods: []expose.Method{
		{Name: "__len__", Func: func(context.Context, []any) (any, error) { return 3, nil }},
		{Name: "größe", Contract: expose.ReadOnly, Func: func(context.Context, []any) (any, error) { return 3, nil }},
	}}
	o, err := newObject(s, expose.Options{Oneway: []string{"__len__"}, Contracts: map[string]expose.Contract{"__len__": expose.Idempotent}})
	if err != nil {
		t.Fatal(err)
	}
	if string(o.contracts) != "__len__=1\ngröße=2\n" || !slices.Equal(o.meta.Oneway, []string{"__len__"}) {
		t.Errorf("contracts %q, oneway %v", o.contracts, o.meta.Oneway)
	}
	if s.Methods[0].Oneway || s.Methods[0].Contract != expose.Plain {
		t.Errorf("the caller's servant was changed: %+v", s.Methods[0])
	}
}

func TestErrorClasses(t *testing.T) {
	t.Parallel()
	e := python.NamingError.New("unknown name: %s", "x")
	for _, test := range []struct {
		err    error
		target error
		want   bool
	}{
		{e, python.NamingError, true},
		{e, python.PyroError, true},
		{e, python.CommunicationError, false},
		{e, ErrClosed, false},
		{fmt.Errorf("wrapped: %w", python.SerializeError), python.CommunicationError, true},
		{python.SerializeError.New("x"), python.ProtocolError, true},
		{wire.TooLarge(2, 1), python.ProtocolError, true},
		{wire.TooLarge(2, 1), python.SecurityError, false},
		{&TransportError{Err: wire.Errorf("x")}, python.ProtocolError, true},
	} {
		if got := errors.Is(test.err, test.target); got != test.want {
			t.Errorf("errors.Is(%v, %v): got %v, want %v", test.err, test.target, got, test.want)
		}
	}
	if got := e.Error(); got != "NamingError: unknown name: x" {
		t.Errorf("got %s", got)
	}
	for want, args := range map[string][]any{"": nil, "x": {"x"}, "None": {nil}, "('x', 1, None)": {"x", 1, nil}} {
		if got := (&python.Exception{Args: args}).Text(); got != want {
			t.Errorf("text of %v: got %s, want %s", args, got, want)
		}
	}
	if got := (&python.Exception{Class: python.StopIteration}).Error(); got != "StopIteration" {
		t.Errorf("got %s", got)
	}
	if got := (&TransportError{Endpoint: "h:1", Op: opRead, Err: ErrClosed}).Error(); got != "core: read reply h:1: core: closed" {
		t.Errorf("got %s", got)
	}
}
