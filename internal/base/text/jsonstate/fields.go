package jsonstate

import (
	"bytes"
	"cmp"
	"encoding"
	"encoding/json/v2"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/authorship"
)

// OmittedFields returns the paths of the fields, at any depth, that may hold data but that json.Marshal
// does not write: unexported fields, and fields that lose a name conflict.  It skips fields with the
// tag json:"-", types that marshal themselves, and the content of interfaces.  A type that occurs in
// several places is reported only for the first.
//
// foreign has the fields that the program cannot export, because another module or a generator declares them.
func OmittedFields(t reflect.Type) (own, foreign []string) { return walkOver(t, "").fields() }

func (w *walker) fields() (own, foreign []string) {
	for _, path := range slices.Concat(w.omitted, w.foreign) {
		own = append(own, strings.TrimPrefix(path, "."))
	}
	return slices.Clip(own[:len(w.omitted)]), own[len(w.omitted):]
}

// CheckOmissions returns an error if json.Marshal leaves out fields of the program, or the content of a container
// such as an atomic.Int64.  foreign has the other fields that it leaves out.  All paths begin with name, if there is one.
func CheckOmissions(t reflect.Type, name string) (foreign []string, err error) {
	w := walkOver(t, name)
	own, foreign := w.fields()
	return foreign, errors.Join(OmissionError(own), w.containerError())
}

func (w *walker) containerError() error {
	if len(w.containers) == 0 {
		return nil
	}
	return fmt.Errorf(`the object's JSON leaves out the content of %s, so a restart would lose it: tag it json:"-" if it holds no state, `+
		`or else use a plain type such as an int64, a slice or a map, or a wrapper with MarshalJSON and UnmarshalJSON, `+
		`and give the field a new JSON name, since stored snapshots have {} under the old one`,
		strings.Join(slices.Compact(w.containers), ", "))
}

// isContainer reports whether a struct of the standard library exists to hold the program's data.
func isContainer(t reflect.Type) bool {
	packages := []string{"sync/atomic", "container/list", "container/ring", "math/big"}
	types := []reflect.Type{reflect.TypeFor[sync.Map](), reflect.TypeFor[strings.Builder](), reflect.TypeFor[bytes.Buffer]()}
	return slices.Contains(packages, t.PkgPath()) || slices.Contains(types, t)
}

// OmissionError returns the error for a state that leaves out the given fields, or nil if there are none.
func OmissionError(paths []string) error {
	const most = 10 // A handle such as an sql.DB has dozens.
	if len(paths) == 0 {
		return nil
	}
	var names []string
	for _, path := range paths[:min(len(paths), most)] {
		names = append(names, strings.TrimPrefix(path, "."))
	}
	if len(paths) > most {
		names = append(names, fmt.Sprintf("and %d more", len(paths)-most))
	}
	return fmt.Errorf(`the object's JSON leaves out %s, so a restart would lose their values: export each field under a name of its own, `+
		`or, if it holds no state, tag it or a field that contains it json:"-"`, strings.Join(names, ", "))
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
	seen        map[[2]any]bool // values, each with isInLibrary
	isInLibrary bool            // the present value is in a field that the program does not declare
	omitted     []string
	foreign     []string
	containers  []string
}

func walkOver(t reflect.Type, name string) *walker {
	w := &walker{seen: map[[2]any]bool{}}
	w.walk(value{t, false}, name)
	return w
}

func (w *walker) walk(v value, path string) {
	key := [2]any{v, w.isInLibrary}
	if w.seen[key] || holdsNoData(v.Type) {
		return
	}
	w.seen[key] = true
	if v.marshalsItself() {
		t := v.indirect().Type
		w.omit(authorship.IsForeign(t), hiddenByEmbedded(t, path)...)
		return
	}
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
		w.walkFields(v, path)
	}
}

func (w *walker) walkFields(v value, path string) {
	var fields flattener
	fields.add(v, path, nil, nil)
	isInLibrary := w.isInLibrary
	for _, f := range fields.found {
		if !fields.omits(f) {
			w.isInLibrary = isInLibrary || authorship.IsForeign(f.owner)
			w.walk(f.value, f.path)
			w.isInLibrary = isInLibrary
			continue
		}
		w.omit(f.isForeign(), f.path)
		if isContainer(f.owner) && !isInLibrary {
			w.containers = append(w.containers, nameOf(strings.TrimSuffix(f.path, "."+f.name)))
		}
	}
}

func (w *walker) omit(isForeign bool, paths ...string) {
	if isForeign {
		w.foreign = append(w.foreign, paths...)
	} else {
		w.omitted = append(w.omitted, paths...)
	}
}

// field is a candidate for a key of a JSON object.
type field struct {
	value    value
	path     string
	key      string // empty if the field is unexported
	depth    int    // the number of embedded structs around it
	isTagged bool   // the key comes from a tag

	name              string // as declared
	index             []int
	options           []string // those of the tag
	isEmbeddedPointer bool
	owner             reflect.Type // the struct that declares it
}

// isForeign reports whether a field is unexported, and the program cannot change that.
func (f field) isForeign() bool { return f.key == "" && authorship.IsForeign(f.owner) }

func (f field) hasOption(name string) bool { return slices.Contains(f.options, name) }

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

// flattener collects the fields of a struct, including the fields of embedded structs.
type flattener struct {
	keepsPointers bool    // an embedded pointer counts as one field
	found         []field // those that should be saved
	skipped       [][]int // the indexes of the others
}

// add adds the fields of the struct v, which has the given index.  outer lists the structs that embed v.
func (fl *flattener) add(v value, path string, index []int, outer []reflect.Type) {
	for declared := range v.Fields() {
		index := slices.Concat(index, declared.Index)
		if isSkipped(declared) {
			fl.skipped = append(fl.skipped, index)
			continue
		}
		name, options, _ := strings.Cut(declared.Tag.Get("json"), ",")
		f := field{
			value: value{declared.Type, v.isAddressable}, path: path + "." + declared.Name, depth: len(outer), isTagged: name != "",
			name: declared.Name, owner: v.Type, index: index, options: strings.Split(options, ","),
		}
		inner := f.value.indirect()
		isEmbedded := declared.Anonymous || declared.IsExported() && f.hasOption("embed")
		embedsStruct := isEmbedded && inner.Kind() == reflect.Struct
		if embedsStruct && !f.isTagged {
			f.isEmbeddedPointer = declared.Type.Kind() == reflect.Pointer
			if !f.isEmbeddedPointer || !fl.keepsPointers {
				if !slices.Contains(outer, v.Type) { // a struct may embed a pointer to itself
					fl.add(inner, f.path, index, append(outer, v.Type))
				}
				continue
			}
		}
		if declared.IsExported() || embedsStruct {
			f.key = cmp.Or(name, declared.Name)
		}
		fl.found = append(fl.found, f)
	}
}

// omits reports whether JSON leaves out a field that was found.
func (fl *flattener) omits(f field) bool {
	return f.key == "" || slices.ContainsFunc(fl.found, f.yieldsTo)
}

// fieldsOf returns the fields of a struct that should be saved.
func fieldsOf(t reflect.Type) []field {
	var fields flattener
	fields.add(value{t, true}, "", nil, nil)
	return fields.found
}

// isSkipped reports whether a field is no part of the state.
func isSkipped(f reflect.StructField) bool {
	return f.Tag.Get("json") == "-" || f.Name == "_" || holdsNoData(f.Type)
}

// holdsNoData reports whether a type only serves the running process, as a lock or a logger does, or is a
// container of such a type.
func holdsNoData(t reflect.Type) bool {
	if t.Size() == 0 {
		return true
	}
	t = innermost(t)
	switch t.PkgPath() {
	case "context", "log":
		return true
	case "log/slog": // Its attributes, records and levels are data.
		return strings.Contains(t.Name(), "Handler") || slices.Contains([]string{"Logger", "LevelVar", "Leveler"}, t.Name())
	case "sync":
		return t != reflect.TypeFor[sync.Map]()
	case "time":
		return t == reflect.TypeFor[time.Timer]() || t == reflect.TypeFor[time.Ticker]()
	}
	return t.Kind() == reflect.Func || t.Kind() == reflect.Chan
}

// innermost returns the elements of nested containers.  It stops at a named type, because that may contain itself.
func innermost(t reflect.Type) reflect.Type {
	containers := []reflect.Kind{reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map}
	for t.Name() == "" && slices.Contains(containers, t.Kind()) {
		t = t.Elem()
	}
	return t
}
