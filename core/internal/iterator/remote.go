package iterator

import (
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// Caller calls the methods of a remote object.
type Caller interface {
	Call(ctx context.Context, method string, out any, args ...any) error
}

// stream is a *core.Stream.
type stream interface {
	All(ctx context.Context) iter.Seq2[any, error]
}

// Items iterates over the result of o's method __iter__.  If o has no such method, it yields o[0],
// o[1] and so on.  local wraps the error for a result that cannot be iterated.
func Items(ctx context.Context, o Caller, local func(error) error) iter.Seq2[any, error] {
	return func(yield func(any, error) bool) {
		var items any
		err := o.Call(ctx, "__iter__", &items)
		if errors.Is(err, python.AttributeError) {
			indexed(ctx, o, yield)
			return
		}
		if err != nil {
			yield(nil, err)
			return
		}
		if s, ok := items.(stream); ok {
			s.All(ctx)(yield)
			return
		}
		list, ok := python.Sequence(items)
		if !ok {
			yield(nil, local(fmt.Errorf("core: __iter__ returned %s, want an iterator or a list", python.TypeName(items))))
			return
		}
		for _, item := range list {
			if !yield(item, nil) {
				return
			}
		}
	}
}

// indexed yields o[0], o[1] and so on.
func indexed(ctx context.Context, o Caller, yield func(any, error) bool) {
	for i := 0; ; i++ {
		var item any
		err := o.Call(ctx, "__getitem__", &item, i)
		if errors.Is(err, python.IndexError) || errors.Is(err, python.StopIteration) {
			return
		}
		if !yield(item, err) || err != nil {
			return
		}
	}
}
