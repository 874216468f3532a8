package jsonstate

import (
	"errors"
	"fmt"
	"reflect"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/authorship"
)

// A restore replaces the targets of saved pointers and the elements of saved slices, which this file calls records.  An
// index that is not saved would go on pointing to the old records, so writes through it would be lost.  No restore can
// repair it: its entries for the records of an undone call must go, and only the program knows how to fill it.

// records has the struct types that a state saves.  The value tells whether a restore replaces some of that type.
type records map[reflect.Type]bool

// add adds the types within a layout.  seen has the layouts that were visited, with their value of isReplaced.
func (r records) add(l *layout, isReplaced bool, seen map[[2]any]bool) {
	key := [2]any{l, isReplaced}
	if seen[key] {
		return
	}
	seen[key] = true
	isLibraryValue := l.form != formStruct && authorship.IsForeign(l.Type) // such as a time
	if l.Kind() == reflect.Struct && !isLibraryValue {
		r[l.Type] = r[l.Type] || isReplaced
	}
	for _, m := range l.members {
		r.add(m.layout, isReplaced, seen)
	}
	switch l.form {
	case formPointer:
		r.add(l.elem, true, seen)
	case formList:
		r.add(l.elem, isReplaced || l.Kind() == reflect.Slice, seen)
	case formMap:
		r.add(l.elem, false, seen) // Nothing can point to the value of a map.
	}
}

// targetOf returns the type of a record to which a value of type t can point, or nil.  It does not look into saved
// types, since the value has either a copy of those or a pointer that stays valid.
func (r records) targetOf(t reflect.Type, isInLibrary bool, seen map[reflect.Type]bool) reflect.Type {
	if _, isSaved := r[t]; isSaved || seen[t] {
		return nil
	}
	seen[t] = true
	var parts []reflect.Type
	switch t.Kind() {
	case reflect.Pointer:
		// A handle may have pointers of its own to a library's type that the state also has.
		if r[t.Elem()] && !(isInLibrary && authorship.IsForeign(t.Elem())) {
			return t.Elem()
		}
		parts = append(parts, t.Elem())
	case reflect.Slice, reflect.Array:
		parts = append(parts, t.Elem())
	case reflect.Map:
		parts = append(parts, t.Elem(), t.Key())
	case reflect.Struct:
		isInLibrary = isInLibrary || authorship.IsForeign(t)
		for f := range t.Fields() {
			parts = append(parts, f.Type)
		}
	}
	for _, part := range parts {
		if target := r.targetOf(part, isInLibrary, seen); target != nil {
			return target
		}
	}
	return nil
}

// checkIndexes refuses the fields that can point to a record.  It must follow a snapshot.
func (s *State) checkIndexes(kept []keptField) error {
	all := records{}
	all.add(s.root.elem, false, map[[2]any]bool{})
	var problems []error
	for _, f := range kept {
		target := all.targetOf(f.Type, false, map[reflect.Type]bool{})
		if target == nil || s.hasOwnValues(f.value, target) {
			continue
		}
		advice := "keep keys or positions in an exported field instead"
		if canBeSaved := f.value.IsValid() && isCollectionOf(f.Type, target) && !s.layouts.inline[target]; canBeSaved {
			advice = `export it without the tag json:"-", since pointers that share a target are saved as such`
		}
		problems = append(problems, fmt.Errorf("%s can point to a saved %s, which a restart or an undone call replaces: %s, "+
			"or write Snapshot and a Restore that rebuilds it", f.path, target, advice))
	}
	return errors.Join(problems...)
}

// isCollectionOf reports whether t is a pointer to target, or has such pointers as its elements.
func isCollectionOf(t, target reflect.Type) bool {
	if t.Kind() == reflect.Map && t.Key().Kind() == reflect.Pointer {
		return false
	}
	if t.Kind() == reflect.Map || t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	return t == reflect.PointerTo(target)
}

// hasOwnValues reports whether a field begins with values of the type target, none of which is in the state.  It then
// holds settings or constants, and is no index.
func (s *State) hasOwnValues(field reflect.Value, target reflect.Type) bool {
	addresses := addressesIn(field, target, map[[2]any]bool{})
	isSaved := func(address uintptr) bool {
		return slices.ContainsFunc(s.sharing.spans, func(s span) bool { return s.start <= address && address < s.end })
	}
	return len(addresses) > 0 && !slices.ContainsFunc(addresses, isSaved)
}

// addressesIn returns the pointers to target within a value.  It does not read the structs of libraries, which their
// goroutines may be using.
func addressesIn(v reflect.Value, target reflect.Type, seen map[[2]any]bool) (found []uintptr) {
	switch v.Kind() {
	case reflect.Pointer, reflect.Map, reflect.Slice:
		key := [2]any{v.Type(), v.Pointer()}
		if v.IsNil() || seen[key] {
			return nil
		}
		seen[key] = true
	}
	switch v.Kind() {
	case reflect.Pointer:
		if v.Type().Elem() == target {
			return []uintptr{v.Pointer()}
		}
		return addressesIn(v.Elem(), target, seen)
	case reflect.Map, reflect.Slice, reflect.Array:
		for _, element := range v.Seq2() {
			found = append(found, addressesIn(element, target, seen)...)
		}
	case reflect.Struct:
		if authorship.IsForeign(v.Type()) {
			return nil
		}
		for i := range v.NumField() {
			found = append(found, addressesIn(v.Field(i), target, seen)...)
		}
	}
	return found
}
