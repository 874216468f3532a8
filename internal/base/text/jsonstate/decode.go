package jsonstate

import (
	"bytes"
	"encoding"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"time"
)

// decoder reads a snapshot.  A stored value that has no place is a loss, and only bad syntax is an error.
type decoder struct {
	layouts *layouts
	data    []byte
	tokens  *jsontext.Decoder
	err     error // the first error of syntax
	isTrial bool  // a zero fits only its own type
	isPlain bool  // json.Marshal wrote the data
	shared  targets
	zones   map[string]*time.Location

	path          []string // the keys of the fields around the next value
	losses        losses
	searchesOwn   bool // look for values that the unmarshaler of a field drops
	misfitWasZero bool // the last value that did not fit was zero
	isIncomplete  bool // a field was left as it was
}

func newDecoder(ls *layouts, data []byte) *decoder {
	tokens := jsontext.NewDecoder(bytes.NewBuffer(data), jsontext.AllowInvalidUTF8(true), jsontext.AllowDuplicateNames(true))
	return &decoder{layouts: ls, data: data, tokens: tokens}
}

func (d *decoder) note(err error) {
	if d.err == nil {
		d.err = err
	}
}

// end returns the first error, or one for text after the value.
func (d *decoder) end() error {
	if _, err := d.tokens.ReadToken(); err != io.EOF {
		d.note(errors.New("text follows the value"))
	}
	return d.err
}

// skipToken reads a brace, a bracket or null.
func (d *decoder) skipToken() {
	_, err := d.tokens.ReadToken()
	d.note(err)
}

// next returns the text of the next value or key.
func (d *decoder) next() []byte {
	raw, err := d.tokens.ReadValue()
	if err != nil {
		d.note(err)
		return []byte("null")
	}
	end := int(d.tokens.InputOffset())
	return d.data[end-len(raw) : end]
}

// rest returns the data from the next value on.
func (d *decoder) rest() []byte {
	rest := d.data[d.tokens.InputOffset():]
	for len(rest) > 0 && (rest[0] <= ' ' || rest[0] == ',' || rest[0] == ':') {
		rest = rest[1:]
	}
	return rest
}

// more reports whether an object or array has another element.  If not, it reads its end.
func (d *decoder) more() bool {
	if kind := d.tokens.PeekKind(); d.err == nil && kind != '}' && kind != ']' {
		return true
	}
	d.skipToken()
	return false
}

// read reads the next value into v.  If the value does not fit, it reports false, and leaves v alone unless the value
// is zero.  It changes nothing that v points to.
func (d *decoder) read(l *layout, v reflect.Value) bool {
	switch kind := d.tokens.PeekKind(); {
	case kind == 'n' && l.form != formOwn:
		d.skipToken()
		v.SetZero()
	case kind == '{' && d.isAtFormerRaw(l):
		return d.readFormerRaw(l, v)
	case l.form == formPointer, l.form == formMap && kind == '{':
		return d.readShared(l, v)
	case l.form == formAny:
		return d.readAny(v)
	case l.form == formStruct && kind == '{':
		d.readStruct(l, v)
	case l.form == formList && kind == '[':
		d.readList(l, v)
	default:
		raw := d.next()
		switch err := d.parse(l, raw, v); {
		case err == nil:
		case isZero(raw, d.isPlain) && !d.isTrial: // A marked zero, such as the first name of an enum, may mean something else now.
			v.SetZero()
			d.misfitWasZero = true
			return false
		default:
			d.misfitWasZero = false
			d.losses.add(d.path, fmt.Sprintf("a stored %s does not fit the type %s", kindName(raw), l.Type))
			d.isIncomplete = true
			return false
		}
	}
	return true
}

var errMismatch = errors.New("the value has another type")

// parse sets v from the whole text of a value.  After an error v is unchanged.
func (d *decoder) parse(l *layout, raw []byte, v reflect.Value) error {
	switch {
	case l.form == formScalar:
		return parseScalar(raw, v)
	case l.form == formRaw:
		v.SetBytes(parseRaw(raw, d.isPlain))
		return nil
	case l.form == formOwn:
		return d.parseOwn(raw, v)
	case raw[0] != '"':
		return errMismatch
	case l.form == formBytes:
		return parseBytes(unquote(raw), v)
	case l.form == formBinary:
		return parseBinary(unquote(raw), v)
	case l.form == formTime:
		return d.parseTime(string(unquote(raw)), v)
	case l.form == formText:
		v.SetZero() // It is a key, which is not used after an error.
		return v.Addr().Interface().(encoding.TextUnmarshaler).UnmarshalText(bytes.Clone(unquote(raw)))
	case l.form != formQuoted:
		return errMismatch
	case l.elem.form == formScalar:
		return parseScalar(unquote(raw), v)
	}
	inner := newDecoder(d.layouts, unquote(raw))
	v.SetZero()
	if !inner.read(l.elem, v) || len(inner.losses) > 0 {
		return errMismatch
	}
	return inner.end()
}

// drop records the loss of the value that was just read, unless it is zero.
func (d *decoder) drop(raw []byte, cause string) {
	if !d.isZero(raw) {
		d.losses.add(d.path, cause)
	}
}

// readShared reads a map, or the target of a pointer.
func (d *decoder) readShared(l *layout, v reflect.Value) bool {
	place, isShared := d.shared.placeOf(l.Type, len(d.data)-len(d.rest()))
	if earlier, ok := d.shared.loaded[place]; ok && isShared {
		d.next()
		v.Set(earlier)
		return true
	}
	var loaded reflect.Value
	if l.form == formMap {
		loaded = d.readMap(l)
	} else {
		loaded = reflect.New(l.Elem())
		if !v.IsNil() {
			loaded.Elem().Set(v.Elem())
		}
		if !d.read(l.elem, loaded.Elem()) {
			if d.misfitWasZero {
				v.SetZero()
			}
			return false
		}
	}
	v.Set(loaded)
	if isShared {
		d.shared.remember(place, loaded)
	}
	return true
}

func (d *decoder) readMap(l *layout) reflect.Value {
	m := reflect.MakeMap(l.Type)
	key, element := reflect.New(l.Key()).Elem(), reflect.New(l.Elem()).Elem()
	defer d.keepCompleteness()()
	for d.skipToken(); d.more(); {
		if err := d.parse(l.key, d.next(), key); err != nil {
			d.losses.add(d.path, "a stored key does not fit the type "+l.Key().String())
			d.next()
			continue
		}
		element.SetZero()
		d.read(l.elem, element)
		before := m.Len()
		m.SetMapIndex(key, element)
		if m.Len() == before {
			d.losses.add(d.path, "two stored keys are the same "+l.Key().String())
		}
	}
	return m
}

// keepCompleteness returns a function that restores d.isIncomplete.  The elements of maps and slices have no initial
// values to fall back on.
func (d *decoder) keepCompleteness() func() {
	before := d.isIncomplete
	return func() { d.isIncomplete = before }
}

func (d *decoder) readList(l *layout, v reflect.Value) {
	isSlice := l.Kind() == reflect.Slice
	if isSlice {
		defer d.keepCompleteness()()
		v.Set(reflect.MakeSlice(l.Type, 0, 0))
	}
	n := 0
	for d.skipToken(); d.more(); n++ {
		if isSlice {
			v.Grow(1)
			v.SetLen(n + 1)
		}
		if n < v.Len() {
			d.read(l.elem, v.Index(n))
		} else {
			d.drop(d.next(), "a stored array is longer than "+l.Type.String())
		}
	}
	d.isIncomplete = d.isIncomplete || n < v.Len()
}

func (d *decoder) readStruct(l *layout, v reflect.Value) {
	if d.isPlain {
		l.clearOmittable(v)
	}
	text := d.rest()
	var unknown []string
	found, wasMap := 0, !d.isPlain && bytes.HasPrefix(text, []byte("{ "))
	for d.skipToken(); d.more(); {
		key := unquote(d.next())
		m, owner := l.named[string(key)], v
		if m != nil {
			found++
		}
		if d.isPlain {
			m, owner = l.findPromoted(string(key), v, nil)
		}
		outer := len(d.path)
		switch {
		case m != nil:
			d.path = append(d.path, m.key)
			d.read(m.layout, fieldOf(owner, m.index))
		case wasMap: // The key is data, which no path may have.
			d.next()
			d.losses.add(d.path, "a stored map does not fit the type "+l.Type.String())
		default:
			d.path, unknown = append(d.path, string(key)), append(unknown, string(key))
			d.drop(d.next(), "this build has no such field")
		}
		d.path = d.path[:outer]
	}
	if found < len(l.members) {
		d.isIncomplete = true
		if len(unknown) > 0 && !v.IsZero() {
			d.findRenamed(l, v, text, unknown)
		}
	}
}

// findRenamed records the loss of a stored zero that has no field, if it fits a new field whose initial value is not
// zero.  That may be the same field under another name.  text begins with the object that was read into v.
func (d *decoder) findRenamed(l *layout, v reflect.Value, text []byte, unknown []string) {
	stored, again := map[string][]byte{}, newDecoder(nil, text)
	for again.skipToken(); again.more(); {
		key := string(unquote(again.next()))
		stored[key] = again.next()
	}
	for _, m := range l.members {
		if stored[m.key] != nil || d.layouts.isEmpty(m.layout, fieldOf(v, m.index)) {
			continue
		}
		for _, key := range unknown {
			if d.layouts.fits(m.layout, stored[key]) {
				d.losses.add(append(d.path, key), "this build has no such field, and if it is now "+m.key+", the initial value would replace it")
			}
		}
	}
}

// isEmpty reports whether a value is zero, or is saved like one, as an empty map is.
func (ls *layouts) isEmpty(l *layout, v reflect.Value) bool {
	e := encoder{layouts: ls, sharing: new(sharing)}
	return v.IsZero() || (e.write(l, v) == nil && isZero(e.b, false))
}

// fits reports whether a stored value may have had that layout.
func (ls *layouts) fits(l *layout, stored []byte) bool {
	if stored[0] == 'n' {
		return slices.Contains([]reflect.Kind{reflect.Pointer, reflect.Map, reflect.Slice, reflect.Interface}, l.Kind())
	}
	trial := newDecoder(ls, stored)
	trial.isTrial = true
	return trial.read(l, reflect.New(l.Type).Elem()) && len(trial.losses) == 0
}

// clearOmittable empties the fields that json.Marshal leaves out when they are empty.  They are not new, so they must
// not get their initial values.  A map that is not nil stays so, because the methods write to it.  It reports whether
// there is such a map.
//
// Stored data: programs wrote such snapshots before Snapshot became optional.
func (l *layout) clearOmittable(v reflect.Value) (hasMap bool) {
	for _, m := range l.members {
		field, isOmittable := fieldOf(v, m.index), m.hasOption("omitempty") || m.hasOption("omitzero")
		leavesNoTrace := m.isEmbeddedPointer && len(m.layout.elem.members) > 0
		switch {
		case isOmittable && field.Kind() == reflect.Map && !field.IsNil():
			field.Set(reflect.MakeMap(field.Type()))
			hasMap = true
		case leavesNoTrace && !field.IsNil() && m.layout.elem.clearOmittable(field.Elem()):
			hasMap = true
		case leavesNoTrace, isOmittable:
			field.SetZero()
		}
	}
	return hasMap
}

// findPromoted returns the field that json.Marshal writes under a key, and the struct that has it.  It allocates the
// embedded pointers that lead there.  outer lists the structs that embed l.
func (l *layout) findPromoted(key string, v reflect.Value, outer []*layout) (*member, reflect.Value) {
	if m := l.named[key]; m != nil && !m.isEmbeddedPointer {
		return m, v
	}
	for _, m := range l.members {
		if !m.isEmbeddedPointer || slices.Contains(outer, l) {
			continue
		}
		pointer := fieldOf(v, m.index)
		target := pointer
		if target.IsNil() {
			target = reflect.New(m.layout.Elem())
		}
		if found, owner := m.layout.elem.findPromoted(key, target.Elem(), append(outer, l)); found != nil {
			pointer.Set(target)
			return found, owner
		}
	}
	return nil, v
}

func kindName(raw []byte) string {
	switch raw[0] {
	case '{':
		return "object"
	case '[':
		return "array"
	case '"':
		return "string"
	case 't', 'f':
		return "boolean"
	}
	return "number"
}
