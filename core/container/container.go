// Package container uses remote objects as Python's syntax does: len(o), o[key], value in o, and
// for loops.
//
// These are special methods, which can be called by their names as well: Call(ctx, "__len__", &n).
// The functions here do what Pyro5's proxy makes of the syntax (Pyro5 client.py, Proxy.__len__ and
// following).
package container

import (
	"context"
	"iter"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/internal/iterator"
)

// Len returns the length of a container, Python's len(o).
func Len(ctx context.Context, o core.Caller) (int, error) {
	var n int
	err := o.Call(ctx, "__len__", &n)
	return n, err
}

// Item stores an item of a container in out, Python's o[key].
func Item(ctx context.Context, o core.Caller, key, out any) error {
	return o.Call(ctx, "__getitem__", out, key)
}

// SetItem sets an item of a container, Python's o[key] = value.
func SetItem(ctx context.Context, o core.Caller, key, value any) error {
	return o.Call(ctx, "__setitem__", nil, key, value)
}

// DeleteItem takes an item out of a container, Python's del o[key].
func DeleteItem(ctx context.Context, o core.Caller, key any) error {
	return o.Call(ctx, "__delitem__", nil, key)
}

// Contains reports whether a container has a value, like Python's "value in o".  The object must
// have the method __contains__.
func Contains(ctx context.Context, o core.Caller, value any) (bool, error) {
	var has bool
	err := o.Call(ctx, "__contains__", &has, value)
	return has, err
}

// Items iterates over o like Python's for loop.  It yields the items from o's method __iter__.
// Without that method, it yields o[0], o[1] and so on until an IndexError.  An error is the last
// value yielded.
func Items(ctx context.Context, o core.Caller) iter.Seq2[any, error] {
	return iterator.Items(ctx, o, func(err error) error { return &core.LocalError{Executed: true, Err: err} })
}
