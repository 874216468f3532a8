// Package iterator adapts iterators in both directions: those that Go methods return, and Python's
// iteration protocol on a remote object.
package iterator

import (
	"iter"
	"reflect"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// Is reports whether values of type t are sent as item streams: range-over-func iterators that
// yield one or two values.
func Is(t reflect.Type) bool {
	return t != nil && t.Kind() == reflect.Func && (t.CanSeq() || t.CanSeq2())
}

// Of converts any iterator that [Is] accepts to one type.  A second yielded value is either an
// error, or forms a tuple with the first.
func Of(v any) iter.Seq2[any, error] {
	switch v := v.(type) {
	case iter.Seq2[any, error]:
		return v
	case iter.Seq[any]:
		return func(yield func(any, error) bool) {
			for item := range v {
				if !yield(item, nil) {
					return
				}
			}
		}
	}
	r := reflect.ValueOf(v)
	if r.Type().CanSeq() {
		return func(yield func(any, error) bool) {
			for item := range r.Seq() {
				if !yield(item.Interface(), nil) {
					return
				}
			}
		}
	}
	if r.Type().In(0).In(1) == reflect.TypeFor[error]() {
		return func(yield func(any, error) bool) {
			for item, failed := range r.Seq2() {
				err, _ := failed.Interface().(error)
				if !yield(item.Interface(), err) {
					return
				}
			}
		}
	}
	return func(yield func(any, error) bool) {
		for a, b := range r.Seq2() {
			if !yield(python.Tuple{a.Interface(), b.Interface()}, nil) {
				return
			}
		}
	}
}
