package python

import (
	"reflect"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/core/internal/limits"
)

// Python's dicts keep the order of their items; Go's maps do not.  A dict with text keys is still
// decoded as a map[string]any, which Go programs expect, unless the target type contains a [Dict]
// or an [Ordered].  Then the message is parsed with the option Ordered, which returns every dict as
// a Dict.

// Ordered wraps any value in which the order of dicts matters.  If a parameter or the variable for
// a result has this type, each dict in it is a [Dict], at any depth.  It is sent as its Value.
// Programs that forward unknown values use it in place of any.
type Ordered struct {
	Value any
}

// inner unwraps o, and any Ordered nested directly in it.
func (o Ordered) inner() (any, error) {
	for range limits.Depth {
		v := reflect.ValueOf(o.Value)
		if !v.IsValid() || baseType(v.Type()) != orderedType {
			return o.Value, nil
		}
		for v.Kind() == reflect.Pointer {
			if v.IsNil() {
				return nil, nil
			}
			v = v.Elem()
		}
		o = v.Interface().(Ordered)
	}
	return nil, limits.ErrTooDeep
}

// InOrderFor returns s with the option Ordered if the type of out keeps the order of dicts, and
// otherwise s.
func InOrderFor(s Serializer, out any) Serializer {
	switch out.(type) {
	case nil, *any, *string, *bool, *int, *int64, *float64, *[]byte, *map[string]any:
		return s
	}
	if KeepsOrder(reflect.TypeOf(out)) {
		return InOrder(s)
	}
	return s
}

var (
	dictType    = reflect.TypeFor[Dict]()
	orderedType = reflect.TypeFor[Ordered]()

	orderCache sync.Map // maps reflect.Type to bool
)

// KeepsOrder reports whether values of type t have a Dict or an Ordered in them.
func KeepsOrder(t reflect.Type) bool {
	if known, ok := orderCache.Load(t); ok {
		return known.(bool)
	}
	keeps := findOrder(t, make(map[reflect.Type]bool))
	orderCache.Store(t, keeps)
	return keeps
}

func findOrder(t reflect.Type, seen map[reflect.Type]bool) bool {
	if t == dictType || t == orderedType {
		return true
	}
	if seen[t] {
		return false
	}
	seen[t] = true
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return findOrder(t.Elem(), seen)
	case reflect.Struct:
		for _, f := range Fields(t) {
			if findOrder(t.FieldByIndex(f.Index).Type, seen) {
				return true
			}
		}
	}
	return false
}

// Unordered undoes the option Ordered for a value that was read with it: dicts with text keys
// become maps.  It changes v.
func Unordered(v any) any {
	switch v := v.(type) {
	case Dict:
		for i := range v {
			v[i].Value = Unordered(v[i].Value)
		}
		if m, ok := TextItems(v); ok {
			return m
		}
	case []any:
		unorderedAll(v)
	case Tuple:
		unorderedAll(v)
	case Kwargs:
		for name, arg := range v {
			v[name] = Unordered(arg)
		}
	}
	return v
}

func unorderedAll(items []any) {
	for i, v := range items {
		items[i] = Unordered(v)
	}
}

// TextItems returns the items of a dict if all its keys are text.
func TextItems(v any) (map[string]any, bool) {
	d, ok := v.(Dict)
	if !ok {
		m, ok := v.(map[string]any)
		return m, ok
	}
	m := make(map[string]any, len(d))
	for _, p := range d {
		name, ok := p.Key.(string)
		if !ok {
			return nil, false
		}
		m[name] = p.Value
	}
	return m, true
}
