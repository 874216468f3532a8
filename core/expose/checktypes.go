package expose

import (
	"fmt"
	"reflect"

	"github.com/pyro-cluster/pyro-cluster/core/internal/iterator"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// checkInterface checks the methods of [Servant].Interface, which may be nil.
func checkInterface(pointer any) error {
	if pointer == nil {
		return nil
	}
	t := withoutPointers(reflect.TypeOf(pointer))
	if t.Kind() != reflect.Interface {
		return fmt.Errorf("field Interface is a %T, want a pointer to an interface", pointer)
	}
	for m := range t.Methods() {
		if err := checkSignature(m.Type, 0); err != nil {
			return fmt.Errorf("method %s: %w", m.Name, err)
		}
	}
	return nil
}

// checkSignature returns an error if a function has a type that would be refused in each call.  The
// parameters before the one with index first are not sent.
func checkSignature(fn reflect.Type, first int) error {
	for i := first; i < fn.NumIn(); i++ {
		if err := python.CheckReceived(fn.In(i)); err != nil {
			return err
		}
	}
	for out := range fn.Outs() {
		if err := checkResult(out); err != nil {
			return err
		}
	}
	return nil
}

// checkResult checks the type of a result, or those of its items if it is an iterator.
func checkResult(t reflect.Type) error {
	if !iterator.Is(t) {
		return python.CheckSent(t)
	}
	yield := t.In(0)
	for item := range yield.Ins() {
		if err := python.CheckSent(item); err != nil {
			return err
		}
	}
	return nil
}
