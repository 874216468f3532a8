package jsonstate

import (
	"fmt"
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

// refuseLostHandles refuses the functions, channels and other handles without the tag json:"-" that a restore would
// make nil.  It keeps only those of the values that every replica has from its start.  v is invalid for other values,
// whose layouts are noted in seen.
func (ls *layouts) refuseLostHandles(l *layout, v reflect.Value, path string, seen map[any]bool) {
	var key any = l
	if v.IsValid() && v.Kind() == reflect.Pointer {
		key = [2]any{l, v.Pointer()} // It may be part of a cycle.
	}
	if !v.IsValid() || v.Kind() == reflect.Pointer {
		if seen[key] {
			return
		}
		seen[key] = true
	}
	switch {
	case l.form == formPointer && v.IsValid():
		ls.refuseLostHandles(l.elem, v.Elem(), path, seen)
	case l.form == formPointer:
		ls.refuseLostHandles(l.elem, v, path, seen)
	case l.form == formList && l.Kind() == reflect.Array && v.IsValid():
		for i := range v.Len() {
			ls.refuseLostHandles(l.elem, v.Index(i), path+"[]", seen)
		}
	case l.form == formList, l.form == formMap:
		ls.refuseLostHandles(l.elem, reflect.Value{}, path+"[]", seen)
	case l.form == formStruct:
		for _, index := range l.kept {
			if f := l.FieldByIndex(index); !v.IsValid() && f.Tag.Get("json") != "-" && f.Name != "_" && !worksWhenZero(f.Type) {
				ls.problems = append(ls.problems, fmt.Errorf(`%s is a %s, which is not saved, so a restart or an undone call would lose it: `+
					`keep it in a field of the object itself, tag it json:"-" if it may become nil, or write Snapshot and Restore`,
					nameOf(path+"."+f.Name), f.Type))
			}
		}
		for _, m := range l.members {
			var field reflect.Value
			if v.IsValid() {
				field = v.FieldByIndex(m.index)
			}
			ls.refuseLostHandles(m.layout, field, path+"."+m.name, seen)
		}
	}
}

// worksWhenZero reports whether a type that holds no data needs no initial value, as a lock does.
func worksWhenZero(t reflect.Type) bool {
	for t.Kind() == reflect.Array {
		t = t.Elem()
	}
	return t.Size() == 0 || t.PkgPath() == "sync" && t.Kind() == reflect.Struct && t != reflect.TypeFor[sync.Cond]()
}
