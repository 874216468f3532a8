package expose_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

type price struct {
	Cents  int
	Factor float64
	Parts  []int
}

// amount and note supply their own wire forms.  Only an empty note is sent as None.
type (
	amount struct{ Cents int }
	note   struct{ Text string }
)

func (a amount) MarshalPython() (any, error) { return map[string]any{"cents": a.Cents}, nil }

func (n note) MarshalPython() (any, error) {
	if n.Text == "" {
		return nil, nil
	}
	return map[string]any{"text": n.Text}, nil
}

// till has methods that show what they have got.
type till struct{ Limits []int }

func (*till) Sell(_ context.Context, p price) string      { return fmt.Sprint(p) }
func (*till) Pay(a amount, n note) string                 { return fmt.Sprint(a, n) }
func (*till) Count(n int) string                          { return fmt.Sprint(n) }
func (*till) Sum(first float64, others ...float32) string { return fmt.Sprint(first, others) }
func (*till) Rate(f *float64) string                      { return fmt.Sprint(*f) }
func (*till) Stock(m map[string]int) string               { return fmt.Sprint(m) }
func (*till) Pair(numbers []float64, text []string) string {
	return fmt.Sprintf("%v %q", numbers, text)
}
func (*till) Optional(p *price, l []int, m map[string]int, a any, o python.Ordered, set map[string]struct{}) string {
	return fmt.Sprint(p, l, m, a, o, set)
}

func TestNoneAndNonFiniteArguments(t *testing.T) {
	t.Parallel()
	type dict = map[string]any
	words := []any{"NaN", "-Infinity"}
	calls := []struct {
		method string
		args   []any
		want   string // the result, or the beginning of the TypeError
	}{
		{"count", []any{nil}, "count() argument 'n': got None"},
		{"count", []any{python.Kwargs{"n": nil}}, "count() argument 'n': got None"},
		{"sell", []any{nil}, "sell() argument 1: got None"},
		{"pay", []any{nil, note{}}, "pay() argument 1: got None"},
		{"pay", []any{amount{5}, note{}}, "{5} {}"},
		{"sum", []any{1, 2, nil}, "sum() argument 3: got None"},
		{"stock", []any{dict{"tea": nil}}, "stock() argument 1: tea: got None"},
		{"sell", []any{dict{"parts": []any{1, nil}}}, "sell() argument 1: parts[1]: got None"},
		{"sell", []any{python.ClassDict{Class: "app.Price", Attrs: dict{"parts": []any{nil}}}}, "sell() argument 1: parts[0]: got None"},
		{"sell", []any{dict{"cents": nil, "factor": "Infinity"}}, "{0 +Inf []}"},
		{"optional", []any{nil, nil, nil, nil, nil, dict{"a": nil}}, "<nil> [] map[] <nil> {<nil>} map[a:{}]"},
		{"sum", []any{"NaN", "Infinity", "-Infinity"}, "NaN [+Inf -Inf]"},
		{"rate", []any{"NaN"}, "NaN"},
		{"pair", []any{words, words}, `[NaN -Inf] ["NaN" "-Infinity"]`},
		{"rate", []any{"1.5"}, "rate() argument 1: got str"},
		{"count", []any{"NaN"}, "count() argument 'n': got str"},
	}
	for _, intercept := range []func(context.Context, string, func(context.Context) error) error{nil, passThrough} {
		opts := expose.Options{Params: map[string][]string{"count": {"n"}}, Intercept: intercept}
		uri := serve(t, new(till), opts).URI()
		for _, serializer := range []string{"msgpack", "serpent", "json", "marshal"} {
			p := core.NewProxy(uri, core.ProxyOptions{Serializer: serializer})
			defer p.Close()
			for _, c := range calls {
				var got string
				if err := p.Call(t.Context(), c.method, &got, c.args...); errors.Is(err, python.TypeError) {
					got = python.ExceptionOf(err).Text()
				}
				if !strings.HasPrefix(got, c.want) {
					t.Errorf("%s: %s%v: got %q, want %q", serializer, c.method, c.args, got, c.want)
				}
			}
		}
	}
}

// Marshal decodes one Python list into one Go slice, however often it occurs in a call.
func TestBindLeavesItsArgumentsUnchanged(t *testing.T) {
	t.Parallel()
	for _, m := range describe(t, new(till)).Methods {
		if m.Name != "pair" {
			continue
		}
		shared := []any{"NaN"}
		args := []any{shared, shared}
		if _, err := m.Bind(args, nil); err != nil || fmt.Sprintf("%q", args) != `[["NaN"] ["NaN"]]` {
			t.Errorf("got %q, %v", args, err)
		}
	}
}

func TestAttributeRefusesNoneAsItem(t *testing.T) {
	t.Parallel()
	p := serve(t, new(till), expose.Options{Writable: []string{"limits"}, Serial: true})
	if err := p.SetAttr(t.Context(), "limits", []any{1, nil}); !errors.Is(err, python.TypeError) {
		t.Errorf("got %v, want a TypeError", err)
	}
}

// The nodes' objects are Servants without Like, and stock clients send them None for what they leave out.
func TestServantRefusesNoneOnlyWithLike(t *testing.T) {
	t.Parallel()
	count := func(_ context.Context, args *expose.Decoder, result *expose.Encoder) error {
		result.Int(args.Int())
		return args.Err()
	}
	n := []expose.Param{{Name: "n"}}
	p := serve(t, &expose.Servant{Methods: []expose.Method{
		{Name: "plain", Params: n, Direct: count},
		{Name: "typed", Params: n, Direct: count, Like: (*till).Count},
	}}, expose.Options{})
	for _, arg := range []any{nil, python.Kwargs{"n": nil}} {
		if err := p.Call(t.Context(), "plain", nil, arg); err != nil {
			t.Errorf("plain(%v): %v", arg, err)
		}
		if err := p.Call(t.Context(), "typed", nil, arg); !errors.Is(err, python.TypeError) {
			t.Errorf("typed(%v): got %v, want a TypeError", arg, err)
		}
	}
	for _, like := range []any{7, func() {}, (*till).Pair} {
		s := &expose.Servant{Methods: []expose.Method{{Name: "typed", Params: n, Direct: count, Like: like}}}
		if _, err := expose.Describe(s, expose.Options{}); err == nil {
			t.Errorf("Like of type %T is accepted", like)
		}
	}
}
