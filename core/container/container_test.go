package container

import (
	"context"
	"errors"
	"iter"
	"slices"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// shelf is a container as Python's objects are.
func shelf(iterable bool) *expose.Servant {
	items := []any{"a", "b", "c"}
	at := func(args []any) (int, error) {
		i, ok := args[0].(int64)
		if !ok {
			return 0, python.TypeError.New("indices must be integers")
		}
		if i < 0 || int(i) >= len(items) {
			return 0, python.IndexError.New("index out of range")
		}
		return int(i), nil
	}
	index, value := []expose.Param{{Name: "index"}}, []expose.Param{{Name: "value"}}
	s := &expose.Servant{Class: "Shelf", Methods: []expose.Method{
		{Name: "__len__", Func: func(context.Context, []any) (any, error) { return len(items), nil }},
		{Name: "__contains__", Params: value, Func: func(_ context.Context, args []any) (any, error) { return slices.Contains(items, args[0]), nil }},
		{Name: "__getitem__", Params: index, Func: func(_ context.Context, args []any) (any, error) {
			i, err := at(args)
			if err != nil {
				return nil, err
			}
			return items[i], nil
		}},
		{Name: "__setitem__", Params: append(index, value...), Func: func(_ context.Context, args []any) (any, error) {
			i, err := at(args)
			if err == nil {
				items[i] = args[1]
			}
			return nil, err
		}},
		{Name: "__delitem__", Params: index, Func: func(_ context.Context, args []any) (any, error) {
			i, err := at(args)
			if err == nil {
				items = slices.Delete(items, i, i+1)
			}
			return nil, err
		}},
	}}
	if iterable {
		s.Methods = append(s.Methods, expose.Method{Name: "__iter__", Func: func(context.Context, []any) (any, error) { return items, nil }})
	}
	return s
}

// echo is no container.
type echo struct{}

func (echo) Echo(v any) any       { return v }
func (echo) Count() iter.Seq[int] { return slices.Values([]int{1, 2, 3}) }

// serve returns a proxy of an object that runs one call at a time.
func serve(t *testing.T, obj any) *core.Proxy {
	t.Helper()
	d, err := core.Listen("127.0.0.1:0", core.DaemonOptions{})
	if err != nil {
		t.Fatal(err)
	}
	uri, err := d.Register("object", obj, expose.Options{Serial: true})
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- d.Serve(context.Background()) }()
	p := core.NewProxy(uri, core.ProxyOptions{})
	t.Cleanup(func() {
		if err := errors.Join(p.Close(), d.Close(), <-served); err != nil {
			t.Error(err)
		}
	})
	return p
}

func TestContainer(t *testing.T) {
	t.Parallel()
	for name, iterable := range map[string]bool{"with __iter__": true, "by index": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, p := t.Context(), serve(t, shelf(iterable))
			if n, err := Len(ctx, p); n != 3 || err != nil {
				t.Errorf("len: got %d, %v", n, err)
			}
			if err := errors.Join(SetItem(ctx, p, 0, "A"), DeleteItem(ctx, p, 1)); err != nil {
				t.Error(err)
			}
			var item string
			if err := Item(ctx, p, 1, &item); item != "c" || err != nil {
				t.Errorf("[1]: got %q, %v, want c", item, err)
			}
			if err := Item(ctx, p, 2, &item); !errors.Is(err, python.IndexError) {
				t.Errorf("[2]: got %v, want an IndexError", err)
			}
			for value, want := range map[string]bool{"A": true, "b": false} {
				if got, err := Contains(ctx, p, value); got != want || err != nil {
					t.Errorf("%s in: got %v, %v", value, got, err)
				}
			}
			var got []any
			for item, err := range Items(ctx, p) {
				if err != nil {
					t.Error(err)
				}
				got = append(got, item)
			}
			if !slices.Equal(got, []any{"A", "c"}) {
				t.Errorf("items: got %v, want A, c", got)
			}
			for range Items(ctx, p) {
				break
			}
		})
	}
}

// TestNoContainer is an object without such methods.
func TestNoContainer(t *testing.T) {
	t.Parallel()
	p := serve(t, echo{})
	if _, err := Len(t.Context(), p); !errors.Is(err, python.AttributeError) {
		t.Errorf("len: got %v, want an AttributeError", err)
	}
	count := 0
	for _, err := range Items(t.Context(), p) {
		if count++; !errors.Is(err, python.AttributeError) {
			t.Errorf("items: got %v, want an AttributeError", err)
		}
	}
	if count != 1 {
		t.Errorf("items: got %d times something, want an error once", count)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for _, err := range Items(ctx, renamed{p, "echo"}) {
		if !errors.Is(err, context.Canceled) {
			t.Errorf("items: got %v, want the end of the context", err)
		}
	}
}

// TestItemsOfStream follows the iterator that __iter__ returns.
func TestItemsOfStream(t *testing.T) {
	t.Parallel()
	p := serve(t, echo{})
	var got []any
	for item, err := range Items(t.Context(), renamed{p, "count"}) {
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, item)
	}
	if !slices.Equal(got, []any{int64(1), int64(2), int64(3)}) {
		t.Errorf("got %v, want 1, 2, 3", got)
	}
}

// renamed calls one method whatever is asked for.
type renamed struct {
	core.Caller
	method string
}

func (r renamed) Call(ctx context.Context, _ string, out any, args ...any) error {
	return r.Caller.Call(ctx, r.method, out, args...)
}
