package python

import (
	"reflect"
	"slices"
)

// CheckSent returns an error if values of type t contain a struct that cannot be sent because of its
// json tags.  What an interface holds is checked only when it is sent.  So is the target of a pointer
// with methods, which may be a registered object that travels as a proxy.
func CheckSent(t reflect.Type) error {
	return checkType(t, make(map[reflect.Type]bool), func(t reflect.Type) bool {
		if t.Kind() == reflect.Pointer {
			return t.NumMethod() > 0
		}
		return isOwnType(t) || reflect.PointerTo(t).Implements(textMarshalerType)
	})
}

// CheckReceived is like [CheckSent], for a type that values are converted into.
func CheckReceived(t reflect.Type) error {
	return checkType(t, make(map[reflect.Type]bool), func(t reflect.Type) bool {
		p := reflect.PointerTo(t)
		return slices.Contains(ownTypes, t) || p.Implements(unmarshalerType) || p.Implements(textUnmarshalerType)
	})
}

// checkType checks the tags of all structs within t.  It skips the types that may not travel by their fields.
func checkType(t reflect.Type, seen map[reflect.Type]bool, hasOwnForm func(reflect.Type) bool) error {
	if seen[t] || hasOwnForm(t) || hasClassFuncs(t) {
		return nil
	}
	seen[t] = true

	var parts []reflect.Type
	switch {
	case t.Kind() == reflect.Struct:
		if err := checkTags(t); err != nil {
			return err
		}
		for _, f := range Fields(t) {
			parts = append(parts, t.FieldByIndex(f.Index).Type)
		}
	case hasElem(t):
		parts = append(parts, t.Elem())
	}
	for _, part := range parts {
		if err := checkType(part, seen, hasOwnForm); err != nil {
			return err
		}
	}
	return nil
}

// hasClassFuncs reports whether [RegisterClassFuncs] has registered t.
func hasClassFuncs(t reflect.Type) bool {
	r := registry.Load()
	return r != nil && r.types[t] != nil && r.types[t].encode != nil
}
