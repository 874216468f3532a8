package expose_test

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"math"
	"reflect"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

type point struct{ X, Y int }

// selfView points into itself, so it breaks if the memory that it was decoded into is reused.
type selfView struct {
	buf  [8]byte
	view []byte
}

func (s *selfView) UnmarshalText(text []byte) error {
	s.view = append(s.buf[:0], text...)
	return nil
}

type panicsWhenEncoded struct{}

func (panicsWhenEncoded) MarshalText() ([]byte, error) { panic("no text") }

// sample has a method for each kind of parameter and result.
type sample struct{ views []selfView }

func (*sample) Add(a int, b int64) int64            { return int64(a) + b }
func (*sample) Small(a int8, b uint) int            { return int(a) + int(b) }
func (*sample) Scale(f float64, on bool) [2]any     { return [2]any{f, on} }
func (*sample) Text(s string) string                { return s }
func (*sample) Blob(p []byte) []byte                { return p }
func (*sample) Move(p point, by *point) (int, bool) { return p.X + p.Y, by == nil }
func (*sample) Show(v any) string                   { return python.Describe(v) }
func (*sample) Year(t time.Time) int                { return t.Year() }
func (*sample) Nothing()                            {}
func (*sample) Fail() (int, error)                  { return 1, python.ValueError.New("no") }
func (*sample) Panic() int                          { panic("boom") }
func (*sample) Unsendable() panicsWhenEncoded       { return panicsWhenEncoded{} }
func (*sample) NotText() string                     { return "\xff" }
func (*sample) Sum(n ...int) int                    { return len(n) }
func (*sample) Keys(d python.Dict) any              { return d[0].Key }
func (*sample) Items() any                          { return iter.Seq[int](slices.Values([]int{1})) }

func (*sample) Who(ctx context.Context) string { return core.CallInfoFrom(ctx).Method }

func (s *sample) Keep(v selfView) string {
	s.views = append(s.views, v)
	return string(s.views[0].view)
}

func serve(t *testing.T, obj any, opts expose.Options) *core.Proxy {
	t.Helper()
	return serveWith(t, core.DaemonOptions{}, obj, opts)
}

func serveWith(t *testing.T, daemon core.DaemonOptions, obj any, opts expose.Options) *core.Proxy {
	t.Helper()
	d, err := core.Listen("127.0.0.1:0", daemon)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	uri, err := d.Register("sample", obj, opts)
	if err != nil {
		t.Fatal(err)
	}
	go d.Serve(t.Context())
	p := core.NewProxy(uri, core.ProxyOptions{})
	t.Cleanup(func() { p.Close() })
	return p
}

func describe(t *testing.T, obj any) *expose.Servant {
	t.Helper()
	s, err := expose.Describe(obj, expose.Options{})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// raw is one argument in MessagePack, for those that no encoder would write.
type raw string

// outcome is all that a caller sees of a call, but for the traceback.
type outcome struct {
	Result      any
	Err         string
	NotExecuted bool
}

func invoke(ctx context.Context, p *core.Proxy, method string, args []any) (o outcome) {
	call := core.NewInvocation(method)
	defer call.Free()
	for _, arg := range args {
		if r, ok := arg.(raw); ok {
			call.Args.B, call.Args.N = append(call.Args.B, r...), call.Args.N+1
		} else {
			call.Args.Value(arg)
		}
	}
	if err := p.Invoke(ctx, call); err != nil {
		e, ok := errors.AsType[*python.Exception](err)
		return outcome{Err: err.Error(), NotExecuted: ok && e.NotExecuted}
	}
	call.Result.Value(&o.Result)
	if s, ok := o.Result.(*core.Stream); ok {
		s.Close(ctx)
		o.Result = "a stream"
	}
	return o
}

func passThrough(ctx context.Context, _ string, run func(context.Context) error) error {
	return run(ctx)
}

// A Go value gives the same answers whether its arguments arrive encoded, or decoded by way of Func.
func TestEncodedCallsAgreeWithFunc(t *testing.T) {
	t.Parallel()
	encoded := serve(t, new(sample), expose.Options{})
	intercepted := serve(t, new(sample), expose.Options{Intercept: passThrough})
	decoded := serve(t, describe(t, new(sample)), expose.Options{})
	values := []any{
		nil, true, 0, -7, 300, int64(1) << 40, uint64(math.MaxUint64), 2.0, 2.5, "", "é", []byte{}, []byte("b"),
		[]any{1, "a"}, map[string]any{"x": 1, "y": 2}, map[string]any{"z": 1}, python.Dict{{Key: 2, Value: 1}},
		time.Unix(1e9, 0), python.ClassDict{Class: "app.Point", Attrs: map[string]any{"x": 3}},
		raw("\xa1\xff"), raw("\x91\xa1\xff"), raw("\x81\xa1\xff\x01"), // not UTF-8
		raw("\xd4\x07\x00"),                        // an unknown extension
		raw("\x81\x90\x01"),                        // a list as a key
		raw("\x81\xa9__class__\xaePyro5.core.URI"), // a URI without its state
	}
	calls := [][]any{nil, {bytes.Repeat([]byte("large"), 50_000)}}
	for _, v := range values {
		calls = append(calls, []any{v}, []any{v, 1}, []any{1, v}, []any{point{1, 2}, v})
	}
	for _, m := range describe(t, new(sample)).Methods {
		for _, args := range calls {
			if len(args) != len(m.Params) && len(args) > 0 && args[0] != true {
				continue // a few calls with a wrong number of arguments are enough
			}
			got, want := invoke(t.Context(), encoded, m.Name, args), invoke(t.Context(), decoded, m.Name, args)
			if !reflect.DeepEqual(got, want) {
				t.Errorf("%s%.80v: got %.200v, want %.200v", m.Name, args, got, want)
			}
			got = invoke(t.Context(), intercepted, m.Name, args)
			if !reflect.DeepEqual(got, want) {
				t.Errorf("%s%.80v with an interceptor: got %.200v, want %.200v", m.Name, args, got, want)
			}
		}
	}
}

// stack reports the goroutine's stack, which shows how the daemon called it.
type stack struct{}

func (stack) Stack(int, map[string]int) string { return string(debug.Stack()) }

func TestDaemonPassesArgumentsEncoded(t *testing.T) {
	t.Parallel()
	for _, opts := range []expose.Options{{}, {Intercept: passThrough}} {
		var got string
		err := serve(t, stack{}, opts).Call(t.Context(), "stack", &got, 1, map[string]int{"a": 1})
		if err != nil || !strings.Contains(got, "RunEncoded") {
			t.Errorf("got %v, want a call through RunEncoded:\n%s", err, got)
		}
	}
}

// recorder keeps its arguments.
type recorder struct{ got []string }

func (r *recorder) Record(p []byte) { r.got = append(r.got, string(p)) }

// An interceptor that has timed out may run the method after the connection has read further calls.
func TestInterceptorOwnsArguments(t *testing.T) {
	t.Parallel()
	want := []string{"first", "other", strings.Repeat("a", 100_000), strings.Repeat("b", 100_000)}
	postponed := make(chan func(context.Context) error, len(want))
	r := new(recorder)
	p := serve(t, r, expose.Options{Intercept: func(_ context.Context, _ string, run func(context.Context) error) error {
		postponed <- run
		return nil
	}})
	for _, text := range want {
		if err := p.Call(t.Context(), "record", nil, []byte(text)); err != nil {
			t.Fatal(err)
		}
	}
	for range want {
		run := <-postponed
		if err := run(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if !slices.Equal(r.got, want) {
		t.Errorf("got %.10q, want %.10q", r.got, want)
	}
}

// Programs wrap the Func of a method that Describe gave them, and interceptors wrap it too.
func TestWrappedFuncIsNotBypassed(t *testing.T) {
	t.Parallel()
	denied := errors.New("denied")
	wrapped := describe(t, new(sample))
	for i := range wrapped.Methods {
		wrapped.Methods[i].Func = func(context.Context, []any) (any, error) { return nil, denied }
	}
	deny := func(context.Context, string, func(context.Context) error) error { return denied }
	for name, p := range map[string]*core.Proxy{
		"replaced Func": serve(t, wrapped, expose.Options{}),
		"interceptor":   serve(t, new(sample), expose.Options{Intercept: deny}),
	} {
		if err := p.Call(t.Context(), "add", nil, 1, 2); err == nil || !strings.Contains(err.Error(), "denied") {
			t.Errorf("%s: got %v, want the wrapper's error", name, err)
		}
	}
}

// reuser returns bytes that the test overwrites as soon as the call has ended.
type reuser struct{ returned chan []byte }

func (r reuser) Ones(n int) []byte {
	ones := bytes.Repeat([]byte{1}, n)
	r.returned <- ones
	return ones
}

func TestEncodedCallCopiesLargeResult(t *testing.T) {
	t.Parallel()
	for _, opts := range []expose.Options{{}, {Intercept: passThrough}} {
		r := reuser{make(chan []byte, 1)}
		overwrite := func(context.Context) core.Annotations {
			select {
			case ones := <-r.returned:
				clear(ones)
			default: // the reply is that of the handshake
			}
			return nil
		}
		p := serveWith(t, core.DaemonOptions{ReplyAnnotations: overwrite}, r, opts)
		for _, n := range []int{10, 10_000, 40_000, 1 << 20, 1 << 20, 1 << 19} {
			var got []byte
			err := p.Call(t.Context(), "ones", &got, n)
			if err != nil || !bytes.Equal(got, bytes.Repeat([]byte{1}, n)) {
				t.Errorf("got %v and %d ones in %d bytes, want %d", err, bytes.Count(got, []byte{1}), len(got), n)
			}
		}
	}
}

// A nil pointer of a basic type is the caller's mistake, and no panic.
func TestResultIntoNilPointer(t *testing.T) {
	t.Parallel()
	p := serve(t, new(sample), expose.Options{})
	for _, err := range []error{
		p.Call(t.Context(), "add", (*int)(nil), 1, 2),
		p.Call(t.Context(), "add", (*int64)(nil), 1, 2),
		p.Call(t.Context(), "text", (*string)(nil), "a"),
		p.Call(t.Context(), "blob", (*[]byte)(nil), []byte("a")),
	} {
		if err == nil || !strings.Contains(err.Error(), "non-nil pointer") {
			t.Errorf("got %v, want an error that asks for a non-nil pointer", err)
		}
	}
}
