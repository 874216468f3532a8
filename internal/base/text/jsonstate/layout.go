package jsonstate

import (
	"cmp"
	"encoding"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"math/big"
	"reflect"
	"slices"
	"strings"
	"time"
)

// form is the way in which a type is written.
type form int

const (
	formScalar form = iota // a boolean, number or string
	formBytes
	formTime
	formOwn    // by its own marshaler
	formBinary // by its MarshalBinary, in a string
	formRaw    // a jsontext.Value
	formText   // a map key, by its MarshalText
	formQuoted // the JSON of elem in a string, for a map key or the option "string"
	formStruct
	formList // a slice or an array
	formMap
	formPointer
	formAny
)

// layout is what the encoder and the decoder need to know about a type.
type layout struct {
	reflect.Type
	form      form
	key, elem *layout
	members   []member
	named     map[string]*member
	kept      [][]int // the indexes of the fields that are not saved
}

// member is a saved field of a struct.
type member struct {
	field
	layout *layout
	prefix []byte // the quoted key and a colon
	zero   []byte // the JSON of the zero value, if that needs a zeroMark
}

// layouts has the layouts of the types in one object, and what is wrong with them.
type layouts struct {
	known    map[reflect.Type]*layout
	dynamic  map[string]*layout    // the types that were met in an any, by name
	inline   map[reflect.Type]bool // the types of fields, and of the elements of slices and arrays
	omitted  []string
	problems []error
}

func newLayouts() *layouts {
	return &layouts{known: map[reflect.Type]*layout{}, dynamic: map[string]*layout{}, inline: map[reflect.Type]bool{}}
}

func (ls *layouts) err() error {
	return errors.Join(append(ls.problems, OmissionError(ls.omitted))...)
}

// of returns the layout of a type.  path says where it occurs, for errors.
func (ls *layouts) of(t reflect.Type, path string) *layout {
	if l := ls.known[t]; l != nil {
		return l
	}
	l := &layout{Type: t}
	ls.known[t] = l
	switch kind := t.Kind(); {
	case t == reflect.TypeFor[time.Time]():
		l.form = formTime
	case t == reflect.TypeFor[jsontext.Value]():
		l.form = formRaw
	case t == reflect.TypeFor[big.Float]():
		ls.refuse(path, "the precision of a big.Float")
	case hasOwnMethods(t):
		l.form = formOwn
		ls.omitted = append(ls.omitted, hiddenByEmbedded(t, path)...)
	case isScalar(kind):
		l.form = formScalar
	case kind == reflect.Slice && t.Elem().Kind() == reflect.Uint8 && !hasOwnMethods(t.Elem()):
		l.form = formBytes
	case kind == reflect.Slice, kind == reflect.Array:
		l.form, l.elem = formList, ls.of(t.Elem(), path+"[]")
		ls.inline[t.Elem()] = true
	case kind == reflect.Map:
		l.form, l.key, l.elem = formMap, ls.ofKey(t.Key(), path), ls.of(t.Elem(), path+"[]")
	case kind == reflect.Pointer:
		l.form, l.elem = formPointer, ls.of(t.Elem(), path)
	case kind == reflect.Struct && needsBinary(t):
		l.form = formBinary
	case kind == reflect.Struct:
		l.form = formStruct
		ls.addMembers(l, path)
	case kind == reflect.Interface && t.NumMethod() == 0:
		l.form = formAny
	default:
		ls.refuse(path, "a value of type "+t.String())
	}
	return l
}

func (ls *layouts) refuse(path, what string) {
	ls.problems = append(ls.problems, fmt.Errorf(
		`%s has %s, which JSON cannot restore: change its type, tag it json:"-" if it holds no state, or write Snapshot and Restore`,
		nameOf(path), what))
}

// nameOf returns a path as errors have it.
func nameOf(path string) string { return cmp.Or(strings.TrimPrefix(path, "."), "the object") }

func (ls *layouts) addMembers(l *layout, path string) {
	l.named = map[string]*member{}
	fields := flattener{keepsPointers: true}
	fields.add(value{l.Type, true}, path, nil, nil)
	l.kept = fields.skipped
	for _, f := range fields.found {
		if f.isForeign() {
			ls.problems = append(ls.problems, fmt.Errorf(`%s has a %s, whose unexported fields JSON leaves out: wrap it in a type `+
				`with MarshalJSON and UnmarshalJSON, tag it json:"-" if it holds no state, or write Snapshot and Restore`,
				nameOf(strings.TrimSuffix(f.path, "."+f.name)), f.owner))
			return
		}
		if fields.omits(f) {
			ls.omitted = append(ls.omitted, f.path)
			continue
		}
		m := member{f, ls.of(f.value.Type, f.path), append(appendString(nil, f.key), ':'), nil}
		if f.hasOption("string") {
			m.layout = m.layout.stringified()
		}
		m.zero = ls.obscureZero(m.layout)
		l.members = append(l.members, m)
		ls.inline[f.value.Type] = true
	}
	for i, m := range l.members {
		l.named[m.key] = &l.members[i]
	}
}

// stringified returns the layout of a field with the option "string".
func (l *layout) stringified() *layout {
	switch {
	case l.form == formScalar && isScalar(l.Kind()):
		return &layout{Type: l.Type, form: formQuoted, elem: l}
	case l.form == formPointer && isScalar(l.Elem().Kind()):
		return &layout{Type: l.Type, form: formPointer, elem: l.elem.stringified()}
	}
	return l
}

// ofKey returns the layout of a map's keys, which writes a string.
func (ls *layouts) ofKey(t reflect.Type, path string) *layout {
	pointer := reflect.PointerTo(t)
	switch {
	case t.Kind() == reflect.String:
		return &layout{Type: t}
	case pointer.Implements(reflect.TypeFor[encoding.TextMarshaler]()) && pointer.Implements(reflect.TypeFor[encoding.TextUnmarshaler]()):
		return &layout{Type: t, form: formText}
	case isScalar(t.Kind()):
		return &layout{Type: t, form: formQuoted, elem: &layout{Type: t}}
	case t.Kind() == reflect.Pointer, t.Kind() == reflect.Interface:
		ls.refuse(path, "keys of type "+t.String())
		return nil
	}
	return &layout{Type: t, form: formQuoted, elem: ls.of(t, path+"[key]")}
}

func isScalar(k reflect.Kind) bool {
	return k >= reflect.Bool && k <= reflect.Complex128 || k == reflect.String
}

var unmarshalers = []reflect.Type{
	reflect.TypeFor[json.Unmarshaler](), reflect.TypeFor[json.UnmarshalerFrom](), reflect.TypeFor[encoding.TextUnmarshaler](),
}

// hasOwnMethods reports whether a type both marshals and unmarshals itself.  One method alone is of no use for a
// state, so such a type is saved like any other.
func hasOwnMethods(t reflect.Type) bool {
	return value{t, true}.marshalsItself() && slices.ContainsFunc(unmarshalers, reflect.PointerTo(t).Implements)
}

// fieldOf returns a field of an addressable struct.  The result can be set even if the field is unexported.
func fieldOf(v reflect.Value, index []int) reflect.Value {
	f := v.FieldByIndex(index)
	if f.CanSet() {
		return f
	}
	return reflect.NewAt(f.Type(), f.Addr().UnsafePointer()).Elem()
}

// addressable returns a copy of v that can be set.
func addressable(v reflect.Value) reflect.Value {
	c := reflect.New(v.Type()).Elem()
	c.Set(v)
	return c
}
