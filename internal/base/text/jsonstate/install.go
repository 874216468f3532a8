package jsonstate

import (
	"reflect"
	"slices"
	"sync"
)

// install replaces the saved fields of live with those of loaded.  It writes through no pointer, since a method may
// have made that point to a value which is not the object's.
func (l *layout) install(live, loaded reflect.Value) {
	switch {
	case l.form == formStruct:
		for _, m := range l.members {
			m.layout.install(fieldOf(live, m.index), fieldOf(loaded, m.index))
		}
	case l.form == formList && l.Kind() == reflect.Array:
		for i := range live.Len() {
			l.elem.install(live.Index(i), loaded.Index(i))
		}
	default:
		if l.hasKeptFields(nil) {
			l.carryOver(live, loaded)
		}
		live.Set(loaded)
	}
}

// hasKeptFields reports whether carryOver may find a field in a value.  outer lists the layouts that contain l.
func (l *layout) hasKeptFields(outer []*layout) bool {
	if l.Kind() == reflect.Slice || slices.Contains(outer, l) {
		return false
	}
	outer = append(outer, l)
	hasSome := func(m member) bool { return m.layout.hasKeptFields(outer) }
	return len(l.kept) > 0 || slices.ContainsFunc(l.members, hasSome) || l.elem != nil && l.elem.hasKeptFields(outer)
}

// carryOver copies the fields that are not saved from a value to its replacement.  It matches the entries of maps by
// their keys.  Nothing identifies the elements of a slice, so theirs stay zero.
func (l *layout) carryOver(old, loaded reflect.Value) {
	switch {
	case l.form == formStruct:
		for _, index := range l.kept {
			if f := fieldOf(loaded, index); !isLock(f.Type()) {
				f.Set(fieldOf(old, index))
			}
		}
		for _, m := range l.members {
			m.layout.carryOver(fieldOf(old, m.index), fieldOf(loaded, m.index))
		}
	case l.form == formList && l.Kind() == reflect.Array:
		for i := range old.Len() {
			l.elem.carryOver(old.Index(i), loaded.Index(i))
		}
	case l.form == formPointer && !old.IsNil() && !loaded.IsNil():
		l.elem.carryOver(old.Elem(), loaded.Elem())
	case l.form == formMap && old.Len() > 0 && l.elem.hasKeptFields(nil):
		for key, element := range loaded.Seq2() {
			if before := old.MapIndex(key); before.IsValid() {
				element = addressable(element)
				l.elem.carryOver(addressable(before), element)
				loaded.SetMapIndex(key, element)
			}
		}
	}
}

// isLock reports whether t is a mutex.  Nobody would unlock the copy of one that is locked.
func isLock(t reflect.Type) bool {
	return t == reflect.TypeFor[sync.Mutex]() || t == reflect.TypeFor[sync.RWMutex]()
}
