// Package jsonstate saves a Go object as JSON, and restores it in place without altering a value.
//
// encoding/json cannot do that.  No option turns omitempty off, and it changes invalid UTF-8, the types in an any,
// time zones and shared pointers without an error.  This package reads what json.Marshal writes, and writes the
// same, except for the following.
//
//   - Every field is written.  An embedded pointer is a member with the name of its type.
//   - A byte that is invalid in UTF-8 is an unpaired surrogate, from \udc80 to \udcff, as in Python's PEP 383.
//   - NaN, the infinities and complex numbers are strings.
//   - A time in a named zone ends with that name in brackets, as in RFC 9557.
//   - In an any, an integer is an int64, and a float64 has a point or an exponent.  Types that JSON lacks are written
//     as {"go:TYPE":VALUE}.
//   - A json.RawMessage keeps its bytes, if necessary as {"go:raw":STRING}.
//   - A struct that only its MarshalBinary can save is a string of those bytes.
//
// White space carries what only this package needs.  A snapshot begins with a tab, a map with entries begins with a
// space, a tab follows a zero value that does not look like one, and sharing.go describes the end of a snapshot.
// [Plain] converts a snapshot for a program's own Restore.
//
// Stored data: logs hold snapshots in this format.
package jsonstate

import (
	"bytes"
	"fmt"
	"reflect"
)

// marker begins a snapshot, and tells it from the output of json.Marshal.
const marker = "\t"

// State saves and restores one object.  It is not safe for concurrent use.
type State struct {
	pointer reflect.Value
	layouts *layouts
	root    *layout // that of pointer
	initial []byte
	size    int     // of the last snapshot
	sharing sharing // kept for its memory
}

// New returns the state of the value that object points to.  It fails if a field could not be saved.
func New(object any) (*State, error) {
	pointer := reflect.ValueOf(object)
	if pointer.Kind() != reflect.Pointer || pointer.IsNil() {
		return nil, fmt.Errorf("the object of type %T cannot be restored in place: pass a pointer that is not nil", object)
	}
	s := &State{pointer: pointer, layouts: newLayouts()}
	s.root = s.layouts.of(pointer.Type(), "")
	kept := s.root.keptFields(pointer, "", map[any]bool{})
	for _, f := range kept {
		s.layouts.refuseLost(f)
	}
	if err := s.layouts.err(); err != nil {
		return nil, err
	}
	if form := s.root.elem.form; form == formOwn || form == formBinary { // A new value would lack the handles, and UnmarshalJSON may keep old entries.
		return nil, fmt.Errorf("%T marshals itself, so only it knows which fields to reset: give it the methods Snapshot and Restore", object)
	}
	var err error
	if s.initial, err = s.Snapshot(); err != nil {
		return nil, err
	}
	return s, s.checkIndexes(kept)
}

// Snapshot returns the object's JSON in a new slice.  It fails for a value that would not be restored as it is.
func (s *State) Snapshot() ([]byte, error) {
	s.sharing.reset()
	e := encoder{layouts: s.layouts, sharing: &s.sharing, b: append(make([]byte, 0, s.size+s.size/16+64), marker...)}
	err := e.write(s.root, s.pointer)
	if err == nil {
		err = e.sharing.checkOverlaps(s.layouts.inline)
	}
	if err != nil {
		return nil, err
	}
	b := e.sharing.appendRepeats(e.b)
	s.size = len(b)
	return b, nil
}

// Values returns the part of a snapshot that is equal for equal values, whether or not their pointers share targets.
func Values(snapshot []byte) []byte { return bytes.TrimRight(snapshot, whiteSpace) }

// Load reads a snapshot without changing the object.  It returns a function that makes it the object's state, and the
// stored values that this would drop.  A field that the snapshot lacks gets the value that it had in [New], except in
// the elements of a map or slice, where it is zero.
func (s *State) Load(snapshot []byte) (install func(), losses []Loss, err error) {
	return s.load(snapshot, false)
}

// Reload is like Load for a snapshot of this build.  It does not search for values that the unmarshaler of a field drops.
func (s *State) Reload(snapshot []byte) (install func(), losses []Loss, err error) {
	return s.load(snapshot, true)
}

func (s *State) load(snapshot []byte, isSameBuild bool) (install func(), losses []Loss, err error) {
	loaded := reflect.New(s.root.elem.Type).Elem()
	d, err := s.decode(snapshot, loaded, isSameBuild)
	if err == nil && d.isIncomplete {
		loaded.SetZero()
		if _, err = s.decode(s.initial, loaded, true); err == nil {
			d, err = s.decode(snapshot, loaded, isSameBuild)
		}
	}
	if err != nil {
		return nil, nil, err
	}
	return func() { s.root.elem.install(s.pointer.Elem(), loaded) }, d.losses.sorted(), nil
}

func (s *State) decode(snapshot []byte, v reflect.Value, isSameBuild bool) (*decoder, error) {
	d := newDecoder(s.layouts, snapshot)
	d.searchesOwn = !isSameBuild
	d.isPlain = !bytes.HasPrefix(snapshot, []byte(marker))
	if !d.isPlain {
		d.shared.firsts = readRepeats(snapshot)
	}
	d.read(s.root.elem, v)
	if err := d.end(); err != nil {
		return nil, fmt.Errorf("the saved state is not JSON, so the object needs the Restore that reads it: %w", err)
	}
	return d, nil
}
