package jsonstate

import (
	"fmt"
	"reflect"
	"sync"
)

// keptField is a field that is not saved.
type keptField struct {
	reflect.StructField
	path  string
	value reflect.Value // invalid unless every replica has the struct around it from its start
}

func (f keptField) isTagged() bool { return f.Tag.Get("json") == "-" }

// keptFields returns the fields within a value that are not saved.  v is invalid for the values that an object may lack
// at its start, whose layouts are noted in seen.
func (l *layout) keptFields(v reflect.Value, path string, seen map[any]bool) (found []keptField) {
	var key any = l
	if v.IsValid() && v.Kind() == reflect.Pointer {
		key = [2]any{l, v.Pointer()} // It may be part of a cycle.
	}
	if !v.IsValid() || v.Kind() == reflect.Pointer {
		if seen[key] {
			return nil
		}
		seen[key] = true
	}
	fieldAt := func(index []int) reflect.Value {
		if !v.IsValid() {
			return v
		}
		return v.FieldByIndex(index)
	}
	switch {
	case l.form == formPointer && v.IsValid():
		return l.elem.keptFields(v.Elem(), path, seen)
	case l.form == formPointer:
		return l.elem.keptFields(v, path, seen)
	case l.form == formList && l.Kind() == reflect.Array && v.IsValid():
		for i := range v.Len() {
			found = append(found, l.elem.keptFields(v.Index(i), path+"[]", seen)...)
		}
	case l.form == formList, l.form == formMap:
		return l.elem.keptFields(reflect.Value{}, path+"[]", seen)
	case l.form == formStruct:
		for _, index := range l.kept {
			if f := l.FieldByIndex(index); f.Name != "_" {
				found = append(found, keptField{f, nameOf(path + "." + f.Name), fieldAt(index)})
			}
		}
		for _, m := range l.members {
			found = append(found, m.layout.keptFields(fieldAt(m.index), path+"."+m.name, seen)...)
		}
	}
	return found
}

// refuseLost refuses a field without the tag json:"-" whose value a restore would lose.
func (ls *layouts) refuseLost(f keptField) {
	switch {
	case f.isTagged():
	case f.IsExported() && isQueue(f.Type):
		ls.problems = append(ls.problems, fmt.Errorf(`%s is a %s, whose items are not saved, so a restart would lose them: `+
			`keep them in a slice, or tag it json:"-" if they are no part of the state`, f.path, f.Type))
	case !f.value.IsValid() && !worksWhenZero(f.Type):
		ls.problems = append(ls.problems, fmt.Errorf(`%s is a %s, which is not saved, so a restart or an undone call would lose it: `+
			`keep it in a field of the object itself, tag it json:"-" if it may become nil, or write Snapshot and Restore`,
			f.path, f.Type))
	}
}

// isQueue reports whether a type is a channel whose items are data, or a container of such channels.
func isQueue(t reflect.Type) bool {
	t = innermost(t)
	return t.Kind() == reflect.Chan && !holdsNoData(t.Elem())
}

// worksWhenZero reports whether a type that holds no data needs no initial value, as a lock does.
func worksWhenZero(t reflect.Type) bool {
	for t.Kind() == reflect.Array {
		t = t.Elem()
	}
	return t.Size() == 0 || t.PkgPath() == "sync" && t.Kind() == reflect.Struct && t != reflect.TypeFor[sync.Cond]()
}
