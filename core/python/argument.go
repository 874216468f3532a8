package python

import (
	"maps"
	"math"
	"reflect"
	"slices"
	"strconv"

	"github.com/pyro-cluster/pyro-cluster/core/internal/limits"
)

// PrepareArgument applies the rules by which the argument of a call differs from other values that
// [Convert] stores in a variable of type t.  It is for package expose.
//
//   - None is an error where the type cannot be nil, also as an item of a list or a dict.  As a
//     field of a struct it stands for a missing field, as optional fields do in Python.
//   - The strings "NaN", "Infinity" and "-Infinity" become floats where the type is one, since JSON
//     has no such numbers.
//
// It leaves all other mismatches to Convert, and never changes value itself.  The rules are not part
// of Convert because a replica applies them before it logs a call.  What is in a log must have the
// same effect in every release.
func PrepareArgument(t reflect.Type, value any) (any, error) {
	replacement, err := prepare(t, value, 0)
	if replacement == nil {
		return value, err
	}
	return replacement, err
}

var nonFiniteFloats = map[string]float64{"NaN": math.NaN(), "Infinity": math.Inf(1), "-Infinity": math.Inf(-1)}

// prepare returns what takes the place of value, or nil if it stays.  It copies a container that
// changes, because marshal may have decoded several arguments into the same one.
func prepare(t reflect.Type, value any, depth int) (replacement any, err error) {
	if value == nil {
		if takesNone(t) {
			return nil, nil
		}
		return nil, Mismatch(reflect.Zero(t), nil)
	}
	if depth > 2*limits.Depth { // a type may be a pointer to itself
		return nil, limits.ErrTooDeep
	}
	switch t.Kind() {
	case reflect.Pointer:
		if !t.Implements(unmarshalerType) {
			return prepare(t.Elem(), value, depth+1)
		}
	case reflect.Float32, reflect.Float64:
		text, isText := value.(string)
		if !isText {
			break
		}
		if f, ok := nonFiniteFloats[text]; ok && !reflect.PointerTo(t).Implements(textUnmarshalerType) {
			return f, nil
		}
	case reflect.Slice, reflect.Array:
		return prepareList(t.Elem(), value, depth)
	case reflect.Map, reflect.Struct:
		return prepareDict(t, value, depth)
	}
	return nil, nil
}

// takesNone reports whether None is a value of type t.
func takesNone(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Pointer, reflect.Interface, reflect.Slice, reflect.Map:
		return true
	}
	isEmpty := t.Size() == 0 // as the values of a map that serves as a set
	return t == orderedType || isEmpty || isZeroSentAsNone(t)
}

// isZeroSentAsNone reports whether a caller in Go sends None for the zero value of t, as for an optional type.
func isZeroSentAsNone(t reflect.Type) bool {
	zero, ok := reflect.New(t).Interface().(Marshaler)
	if !ok {
		return false
	}
	defer func() { _ = recover() }() // A zero value that cannot be marshalled is not None.
	value, err := zero.MarshalPython()
	return value == nil && err == nil
}

func prepareList(itemType reflect.Type, value any, depth int) (any, error) {
	if itemType.Kind() == reflect.Interface {
		return nil, nil
	}
	items, _ := Sequence(value)
	var changed []any
	for i, item := range items {
		replacement, err := prepare(itemType, item, depth+1)
		if err != nil {
			return nil, convertAt("["+strconv.Itoa(i)+"]", err)
		}
		if replacement != nil {
			if changed == nil {
				changed = slices.Clone(items)
			}
			changed[i] = replacement
		}
	}
	if changed == nil {
		return nil, nil
	}
	return changed, nil
}

// prepareDict is prepare for a map or a struct.
func prepareDict(t reflect.Type, value any, depth int) (any, error) {
	switch v := value.(type) {
	case map[string]any:
		if changed, err := prepareNamed(t, v, depth); changed != nil || err != nil {
			return changed, err
		}
	case ClassDict:
		if pairs, isOrdered := orderedDict(v).(Dict); isOrdered {
			return preparePairs(t, pairs, depth)
		}
		if changed, err := prepareNamed(t, v.Attrs, depth); changed != nil || err != nil {
			return ClassDict{Class: v.Class, Attrs: changed}, err
		}
	case Dict:
		return preparePairs(t, v, depth)
	}
	return nil, nil
}

// prepareNamed returns a changed copy of items, or nil.
func prepareNamed(t reflect.Type, items map[string]any, depth int) (changed map[string]any, err error) {
	visit := func(name string, itemType reflect.Type, item any) error {
		replacement, err := prepare(itemType, item, depth+1)
		if err != nil {
			return convertAt(keyPath(name), err)
		}
		if replacement != nil {
			if changed == nil {
				changed = maps.Clone(items)
			}
			changed[name] = replacement
		}
		return nil
	}
	if t.Kind() == reflect.Map {
		if err := eachNamed(items, func(name string, item any) error { return visit(name, t.Elem(), item) }); err != nil {
			return nil, err
		}
		return changed, nil
	}
	for _, f := range Fields(t) {
		if item := items[f.Name]; item != nil {
			if err := visit(f.Name, t.FieldByIndex(f.Index).Type, item); err != nil {
				return nil, err
			}
		}
	}
	return changed, nil
}

func preparePairs(t reflect.Type, pairs Dict, depth int) (any, error) {
	var changed Dict
	for i, p := range pairs {
		if t.Kind() == reflect.Map && p.Key == nil && !takesNone(t.Key()) {
			return nil, convertAt("key None", Mismatch(reflect.Zero(t.Key()), nil))
		}
		itemType := typeOfItem(t, p)
		if itemType == nil {
			continue
		}
		replacement, err := prepare(itemType, p.Value, depth+1)
		if err != nil {
			return nil, convertAt(keyPath(p.Key), err)
		}
		if replacement != nil {
			if changed == nil {
				changed = slices.Clone(pairs)
			}
			changed[i].Value = replacement
		}
	}
	if changed == nil {
		return nil, nil
	}
	return changed, nil
}

// typeOfItem returns the type that an item has in a map or a struct, or nil if it sets no field.
func typeOfItem(t reflect.Type, item Pair) reflect.Type {
	if t.Kind() == reflect.Map {
		return t.Elem()
	}
	for _, f := range Fields(t) {
		if item.Key == any(f.Name) && item.Value != nil {
			return t.FieldByIndex(f.Index).Type
		}
	}
	return nil
}
