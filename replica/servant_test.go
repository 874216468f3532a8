package replica

import (
	"context"
	"iter"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// lister is an object that cannot be replicated.
type lister struct{ bank }

func (l *lister) All() iter.Seq[int] { return slices.Values([]int{1}) }

func TestDescribe(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name   string
		object Object
		opts   expose.Options
		want   string // part of the error
	}{
		{"good", &bank{}, expose.Options{Readable: []string{"calls"}, Names: map[string]string{"Draw": "-", "Statement": "-", "Secret": "-", "Clock": "-"}}, ""},
		{"iterator", &lister{}, expose.Options{}, "all returns an iterator"},
		{"field to set", &bank{}, expose.Options{Writable: []string{"calls"}}, "calls can be set"},
		{"lock", &bank{}, expose.Options{Lock: new(sync.Mutex)}, "not needed"},
		{"unknown method", &bank{}, expose.Options{Contracts: map[string]expose.Contract{"x": expose.ReadOnly}}, `"x"`},
	} {
		s, err := describe(tt.object, nil, tt.opts)
		if tt.want != "" {
			if err == nil || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("%s: got %v, want %q", tt.name, err, tt.want)
			}
			continue
		}
		if err != nil {
			t.Errorf("%s: %v", tt.name, err)
			continue
		}
		var names []string
		for _, m := range front(s, nil).Methods {
			names = append(names, m.Name+" "+m.Contract.String())
		}
		if want := []string{"balance numbered", "balances numbered", "deposit numbered"}; !slices.Equal(names, want) {
			t.Errorf("%s: got methods %q, want %q", tt.name, names, want)
		}
	}
}

// Calls reach the object as they would without replicas: with keyword arguments and defaults, in
// order, and in the format of the caller.
func TestArguments(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	var got []any
	servant := &expose.Servant{Class: "Bank", Methods: []expose.Method{
		{Name: "note", Params: []expose.Param{{Name: "a"}, {Name: "b", Optional: true, Default: int64(7)}}, Variadic: true, Kwargs: true, Ordered: true,
			Func: func(_ context.Context, args []any) (any, error) {
				mu.Lock()
				defer mu.Unlock()
				got = args
				return python.Tuple{int64(1), python.Set{int64(2)}}, nil
			}},
		{Name: "twice", Params: []expose.Param{{Name: "n"}}, Direct: func(_ context.Context, args *expose.Decoder, result *expose.Encoder) error {
			result.Int(2 * args.Int())
			return args.Err()
		}},
	}, Attributes: []expose.Attribute{{Name: "limit", Read: func(context.Context) (any, error) { return int64(5), nil }}}}
	b := &bank{}
	s, err := describe(b, servant, expose.Options{})
	if err != nil {
		t.Fatal(err)
	}
	w := newTestbed(t)
	m := newMember(newState(b, mutatingMethods(s), w.config(nil).logger), w.config(w.log))
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
	wait := m.start(ctx)
	d, err := core.Listen("127.0.0.1:0", core.DaemonOptions{})
	if err != nil {
		t.Fatal(err)
	}
	uri, err := d.Register("bank", front(s, m), expose.Options{})
	if err != nil {
		t.Fatal(err)
	}
	go d.Serve(ctx)
	t.Cleanup(func() { d.Close(); cancel(); wait() })
	for _, serializer := range []string{"serpent", "msgpack"} {
		p := core.NewProxy(uri, core.ProxyOptions{Serializer: serializer})
		defer p.Close()
		var result any
		if err := p.Call(t.Context(), "note", &result, python.Dict{{Key: "z", Value: int64(1)}, {Key: "a", Value: int64(2)}}, python.Kwargs{"color": "red"}); err != nil {
			t.Fatal(err)
		}
		want := "(1,{2})"
		if serializer == "msgpack" { // which has neither tuples nor sets
			want = "[1,[2]]"
		}
		if text, _ := (python.Serpent{}).AppendValue(nil, result); !strings.HasSuffix(string(text), want) {
			t.Errorf("%s: got %s, want %s", serializer, text, want)
		}
		mu.Lock()
		args, _ := (python.Serpent{}).AppendValue(nil, got)
		mu.Unlock()
		if want := "[{'z':1,'a':2},7,{'color':'red'}]"; !strings.HasSuffix(strings.ReplaceAll(string(args), " ", ""), want) {
			t.Errorf("%s: the method got %s, want %s", serializer, args, want)
		}
		var n int
		if err := p.Call(t.Context(), "twice", &n, 21); err != nil || n != 42 {
			t.Errorf("%s: twice: got %d, %v, want 42", serializer, n, err)
		}
		if err := p.Attr(t.Context(), "limit", &n); err != nil || n != 5 {
			t.Errorf("%s: limit: got %d, %v, want 5", serializer, n, err)
		}
	}
}

// Outside of a call that changes the object, time and chance are those of the machine.
func TestOutsideOfCalls(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		if got := Now(t.Context()); !got.Equal(time.Now()) {
			t.Errorf("Now: got %v, want %v", got, time.Now())
		}
		if Rand(t.Context()).Uint64() == Rand(t.Context()).Uint64() {
			t.Error("Rand: got the same number twice")
		}
		if got := Caller(t.Context()); got != (Client{}) {
			t.Errorf("Caller: got %v, want nobody", got)
		}
	})
}
