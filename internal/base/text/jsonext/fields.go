package jsonext

import (
	"cmp"
	"encoding"
	"encoding/json/v2"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"
)

// OmittedFields returns the paths of the fields, at any depth, that may hold data but that json.Marshal
// does not write: unexported fields, and fields that lose a name conflict.  It skips fields with the
// tag json:"-", types that marshal themselves, and the content of interfaces.  A type that occurs in
// several places is reported only for the first.
func OmittedFields(t reflect.Type) []string {
	w := walker{seen: map[value]bool{}}
	w.walk(value{t, false}, "")
	return w.omitted
}

// value is a type as the encoder meets it.  Methods with a pointer receiver apply only if it is addressable.
type value struct {
	reflect.Type
	isAddressable bool
}

func (v value) marshalsItself() bool {
	t := v.Type
	if v.isAddressable {
		t = reflect.PointerTo(t)
	}
	return slices.ContainsFunc(marshalers, t.Implements)
}

var marshalers = []reflect.Type{
	reflect.TypeFor[json.Marshaler](), reflect.TypeFor[json.MarshalerTo](),
	reflect.TypeFor[encoding.TextMarshaler](), reflect.TypeFor[encoding.TextAppender](),
}

// indirect follows a pointer, and returns other values as they are.
func (v value) indirect() value {
	if v.Kind() == reflect.Pointer {
		return value{v.Elem(), true}
	}
	return v
}

type walker struct {
	seen    map[value]bool
	omitted []string
}

func (w *walker) walk(v value, path string) {
	if w.seen[v] || v.marshalsItself() || holdsNoData(v.Type) {
		return
	}
	w.seen[v] = true
	switch v.Kind() {
	case reflect.Pointer:
		w.walk(v.indirect(), path)
	case reflect.Slice:
		w.walk(value{v.Elem(), true}, path+"[]")
	case reflect.Array:
		w.walk(value{v.Elem(), v.isAddressable}, path+"[]")
	case reflect.Map:
		w.walk(value{v.Elem(), false}, path+"[]")
	case reflect.Struct:
		fields := flatten(v, path, nil)
		for _, f := range fields {
			if f.key == "" || slices.ContainsFunc(fields, f.yieldsTo) {
				w.omitted = append(w.omitted, strings.TrimPrefix(f.path, "."))
			} else {
				w.walk(f.value, f.path)
			}
		}
	}
}

// field is a candidate for a key of a JSON object.
type field struct {
	value    value
	path     string
	key      string // empty if the field is unexported
	depth    int    // the number of embedded structs around it
	isTagged bool   // the key comes from a tag
}

// yieldsTo reports whether other keeps f from being written, by the rules of encoding/json.
func (f field) yieldsTo(other field) bool {
	if other.key != f.key || other.path == f.path {
		return false
	}
	if other.depth != f.depth {
		return other.depth < f.depth
	}
	return other.isTagged || !f.isTagged
}

// flatten returns the fields of the struct v that should be saved, including the fields of embedded
// structs.  outer lists the structs that embed v.
func flatten(v value, path string, outer []reflect.Type) (fields []field) {
	for declared := range v.Fields() {
		tag := declared.Tag.Get("json")
		if tag == "-" || declared.Name == "_" || holdsNoData(declared.Type) {
			continue
		}
		name, options, _ := strings.Cut(tag, ",")
		f := field{value: value{declared.Type, v.isAddressable}, path: path + "." + declared.Name, depth: len(outer), isTagged: name != ""}
		inner := f.value.indirect()
		isEmbedded := declared.Anonymous || declared.IsExported() && slices.Contains(strings.Split(options, ","), "embed")
		embedsStruct := isEmbedded && inner.Kind() == reflect.Struct
		if embedsStruct && !f.isTagged {
			if !slices.Contains(outer, v.Type) { // a struct may embed a pointer to itself
				fields = append(fields, flatten(inner, f.path, append(outer, v.Type))...)
			}
			continue
		}
		if declared.IsExported() || embedsStruct {
			f.key = cmp.Or(name, declared.Name)
		}
		fields = append(fields, f)
	}
	return fields
}

// holdsNoData reports whether a type only serves the running process, as a lock or a logger does, or is a
// container of such a type.
func holdsNoData(t reflect.Type) bool {
	containers := []reflect.Kind{reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map}
	if t.Size() == 0 {
		return true
	}
	// Stop at a named type, because a named container may contain itself.
	for t.Name() == "" && slices.Contains(containers, t.Kind()) {
		t = t.Elem()
	}
	switch t.PkgPath() {
	case "context", "log", "log/slog":
		return true
	case "sync":
		return t != reflect.TypeFor[sync.Map]()
	case "time":
		return t == reflect.TypeFor[time.Timer]() || t == reflect.TypeFor[time.Ticker]()
	}
	return t.Kind() == reflect.Func || t.Kind() == reflect.Chan
}
