package jsonstate

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// maxDepth leaves room for the output of marshalers below the 10,000 levels that jsontext reads.
const maxDepth = 9000

// encoder writes a snapshot.
type encoder struct {
	layouts *layouts
	b       []byte
	depth   int
	sharing *sharing
}

// valueError says which field has a value that cannot be saved.
type valueError struct {
	fields []string // the innermost first
	cause  error
}

func (e *valueError) Error() string {
	const most = 8
	outermost := slices.Clone(e.fields[max(0, len(e.fields)-most):])
	slices.Reverse(outermost)
	return fmt.Sprintf("%s: %v", strings.Join(outermost, "."), e.cause)
}

func inField(name string, err error) error {
	e, ok := err.(*valueError)
	if !ok {
		e = &valueError{cause: err}
	}
	e.fields = append(e.fields, name)
	return e
}

// write appends a value, which must be addressable unless it is a pointer.
func (e *encoder) write(l *layout, v reflect.Value) (err error) {
	switch l.form {
	case formScalar:
		e.b = appendScalar(e.b, v)
	case formTime:
		e.b, err = appendTime(e.b, v)
	case formOwn:
		e.b, err = appendOwn(e.b, v)
	case formBinary:
		e.b, err = appendBinary(e.b, v)
	case formRaw:
		e.b = appendRaw(e.b, v.Bytes(), e.depth)
	case formText:
		e.b, err = appendText(e.b, v)
	case formQuoted:
		start := len(e.b)
		err = e.write(l.elem, v)
		e.b = appendString(e.b[:start], string(e.b[start:]))
	default:
		if e.depth++; e.depth > maxDepth {
			return fmt.Errorf("values are nested more than %d deep", maxDepth)
		}
		err = e.writeComposite(l, v)
		e.depth--
	}
	return err
}

func (e *encoder) writeComposite(l *layout, v reflect.Value) error {
	if kind := v.Kind(); kind != reflect.Struct && kind != reflect.Array && v.IsNil() {
		e.b = append(e.b, "null"...)
		return nil
	}
	switch l.form {
	case formBytes:
		e.b = appendBytes(e.b, v.Bytes())
		return nil
	case formStruct:
		return e.writeStruct(l, v)
	case formList:
		return e.writeList(l, v)
	case formAny:
		return e.writeAny(v.Elem())
	}
	place, err := e.sharing.enter(v, len(e.b))
	if err != nil {
		return err
	}
	defer e.sharing.leave(place)
	if l.form == formMap {
		return e.writeMap(l, v)
	}
	return e.writeTarget(l, v)
}

func (e *encoder) writeTarget(l *layout, pointer reflect.Value) error {
	start := len(e.b)
	err := e.write(l.elem, pointer.Elem())
	if err == nil && e.depth > 1 && string(e.b[start:]) == "null" { // The object itself is never nil.
		return fmt.Errorf("a %s points to a value that is saved as null, and would be restored as nil", l.Type)
	}
	return err
}

func (e *encoder) writeStruct(l *layout, v reflect.Value) error {
	e.b = append(e.b, '{')
	for i := range l.members {
		m := &l.members[i]
		if i > 0 {
			e.b = append(e.b, ',')
		}
		e.b = append(e.b, m.prefix...)
		start := len(e.b)
		if err := e.write(m.layout, fieldOf(v, m.index)); err != nil {
			return inField(m.key, err)
		}
		if m.zero != nil && bytes.Equal(e.b[start:], m.zero) {
			e.b = append(e.b, zeroMark)
		}
	}
	e.b = append(e.b, '}')
	return nil
}

func (e *encoder) writeList(l *layout, v reflect.Value) error {
	if v.Kind() == reflect.Slice {
		e.sharing.addSlice(v)
	}
	e.b = append(e.b, '[')
	for i := range v.Len() {
		if i > 0 {
			e.b = append(e.b, ',')
		}
		if err := e.write(l.elem, v.Index(i)); err != nil {
			return err
		}
	}
	e.b = append(e.b, ']')
	return nil
}

// entry is an entry of a map that is being written.
type entry struct {
	head       uint64 // some bytes of the key, which decide most comparisons
	start, end int    // where the JSON of the key is
	index      int
}

// writeMap writes the entries in the order of their keys' JSON.
func (e *encoder) writeMap(l *layout, v reflect.Value) error {
	entries := make([]entry, 0, v.Len())
	values := reflect.MakeSlice(reflect.SliceOf(l.Elem()), v.Len(), v.Len())
	key := reflect.New(l.Key()).Elem()
	keys := encoder{layouts: e.layouts, sharing: e.sharing, b: make([]byte, 0, 16*v.Len())}
	for iter := v.MapRange(); iter.Next(); {
		key.SetIterKey(iter)
		start := len(keys.b)
		if err := keys.writeKey(l.key, key); err != nil {
			return err
		}
		values.Index(len(entries)).SetIterValue(iter)
		entries = append(entries, entry{start: start, end: len(keys.b), index: len(entries)})
	}
	sortByKey(entries, keys.b)

	e.b = append(e.b, '{')
	separator := byte(' ')
	for _, entry := range entries {
		e.b = append(append(append(e.b, separator), keys.b[entry.start:entry.end]...), ':')
		if err := e.write(l.elem, values.Index(entry.index)); err != nil {
			return err
		}
		separator = ','
	}
	e.b = append(e.b, '}')
	return nil
}

func sortByKey(entries []entry, keys []byte) {
	shared := len(keys) // The keys often begin alike.
	for _, e := range entries {
		n := 0
		for n < min(shared, e.end-e.start) && keys[e.start+n] == keys[n] {
			n++
		}
		shared = n
	}
	for i, e := range entries {
		var head [8]byte
		copy(head[:], keys[e.start+shared:e.end])
		entries[i].head = binary.BigEndian.Uint64(head[:])
	}
	slices.SortFunc(entries, func(a, b entry) int {
		if a.head != b.head {
			return cmp.Compare(a.head, b.head)
		}
		return bytes.Compare(keys[a.start:a.end], keys[b.start:b.end])
	})
}

// writeKey writes a key of a map.  It fails if the restored map would not have that key.
func (e *encoder) writeKey(l *layout, key reflect.Value) error {
	start := len(e.b)
	if err := e.write(l, key); err != nil {
		return err
	}
	if l.form == formScalar || l.form == formQuoted && (key.CanInt() || key.CanUint()) {
		return nil
	}
	restored := reflect.New(l.Type).Elem()
	err := (&decoder{layouts: e.layouts}).parse(l, e.b[start:], restored)
	if err == nil && !restored.Equal(key) {
		err = errors.New("it would be another key, as happens to NaN, to a pointer, and to a time that is not in UTC")
	}
	if err != nil {
		return fmt.Errorf("a key of type %s cannot be restored: %w", l.Type, err)
	}
	return nil
}
