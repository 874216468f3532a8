package jsonstate

import (
	"bytes"
	"encoding"
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"reflect"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/authorship"
)

// ownOptions are those with which a type's own methods are called.
var ownOptions = json.JoinOptions(jsonv1.DefaultOptionsV1(), jsontext.AllowInvalidUTF8(false))

func marshalOwn(v reflect.Value) ([]byte, error) {
	return json.Marshal(v.Addr().Interface(), ownOptions)
}

func unmarshalOwn(raw []byte, t reflect.Type) (reflect.Value, error) {
	pointer := reflect.New(t)
	err := json.Unmarshal(raw, pointer.Interface(), ownOptions)
	return pointer.Elem(), err
}

// appendOwn appends a value by its own marshaler.  It reads the result back, because a state that cannot be loaded
// would stop every replica.
func appendOwn(b []byte, v reflect.Value) ([]byte, error) {
	raw, err := marshalOwn(v)
	if err == nil {
		var restored reflect.Value
		restored, err = unmarshalOwn(raw, v.Type())
		if err == nil && isScalar(v.Kind()) && !restored.Equal(v) {
			err = fmt.Errorf("%#v becomes %#v", v, restored)
		}
	}
	switch {
	case err == nil:
		return append(b, raw...), nil
	case v.IsZero(): // Many types have no text for their zero value.
		return append(b, "null"...), nil
	}
	return b, fmt.Errorf("the methods of %s cannot save and restore a value: %w", v.Type(), err)
}

func (d *decoder) parseOwn(raw []byte, v reflect.Value) error {
	restored, err := unmarshalOwn(raw, v.Type())
	if raw[0] == 'n' && (err != nil || v.Kind() != reflect.Struct) {
		v.SetZero()
		return nil
	}
	if err != nil {
		return err
	}
	v.Set(restored)
	if !d.searchesOwn || raw[0] != '{' && raw[0] != '[' {
		return nil
	}
	reload := func(raw []byte) ([]byte, error) {
		restored, err := unmarshalOwn(raw, v.Type())
		if err != nil {
			return nil, err
		}
		return marshalOwn(restored)
	}
	if got, err := marshalOwn(restored); err == nil && !bytes.Equal(got, raw) {
		d.losses.addDropped(slices.Clone(d.path), v.Type(), raw, got, reload)
	}
	return nil
}

func appendText(b []byte, v reflect.Value) ([]byte, error) {
	text, err := v.Addr().Interface().(encoding.TextMarshaler).MarshalText()
	return appendString(b, string(text)), err
}

// hiddenByEmbedded returns the fields of a struct that are not written, because the struct only has the marshaler
// of a field that it embeds, such as a time.Time.
func hiddenByEmbedded(t reflect.Type, path string) (hidden []string) {
	if t.Kind() != reflect.Struct {
		return nil
	}
	isPromoted := false
	for f := range t.Fields() {
		if !isPromoted && f.Anonymous && lendsMarshaler(f, t) {
			isPromoted = true
		} else if !isSkipped(f) {
			hidden = append(hidden, path+"."+f.Name)
		}
	}
	if !isPromoted {
		return nil
	}
	return hidden
}

// lendsMarshaler reports whether the struct t writes just what its embedded field f does.  Reflection does not tell
// a promoted method from a declared one, so it compares the JSON of zero values.
func lendsMarshaler(f reflect.StructField, t reflect.Type) bool {
	embedded := value{f.Type, true}.indirect()
	if !embedded.marshalsItself() {
		return false
	}
	defer func() { _ = recover() }() // A marshaler may panic for a zero value.
	outer, inner := reflect.New(t).Elem(), reflect.New(embedded.Type)
	if f.Type.Kind() == reflect.Pointer {
		fieldOf(outer, f.Index).Set(inner)
	}
	whole, wholeErr := marshalOwn(outer)
	part, partErr := marshalOwn(inner.Elem())
	return wholeErr == nil && partErr == nil && bytes.Equal(whole, part)
}

type binaryValue interface {
	encoding.BinaryMarshaler
	encoding.BinaryUnmarshaler
}

// needsBinary reports whether a struct can be saved only by its MarshalBinary, as a url.URL can.  The program's own
// types do not count: theirs often is json.Marshal, which leaves out the same fields.
func needsBinary(t reflect.Type) bool {
	if !authorship.IsForeign(t) || !reflect.PointerTo(t).Implements(reflect.TypeFor[binaryValue]()) {
		return false
	}
	for f := range t.Fields() {
		if f.Anonymous && (f.Type.Implements(reflect.TypeFor[encoding.BinaryMarshaler]()) ||
			reflect.PointerTo(f.Type).Implements(reflect.TypeFor[encoding.BinaryMarshaler]())) {
			return false // The methods may save only this field.
		}
	}
	own, foreign := OmittedFields(t)
	return len(own)+len(foreign) > 0
}

// appendBinary reads its result back, as appendOwn does.
func appendBinary(b []byte, v reflect.Value) ([]byte, error) {
	if v.IsZero() {
		return append(b, `""`...), nil
	}
	data, err := v.Addr().Interface().(binaryValue).MarshalBinary()
	if err == nil {
		err = parseBinary(data, reflect.New(v.Type()).Elem())
	}
	if err != nil {
		return b, fmt.Errorf("the methods of %s cannot save and restore a value: %w", v.Type(), err)
	}
	return appendString(b, string(data)), nil
}

func parseBinary(data []byte, v reflect.Value) (err error) {
	restored := reflect.New(v.Type())
	if len(data) > 0 {
		err = restored.Interface().(binaryValue).UnmarshalBinary(bytes.Clone(data))
	}
	return setUnless(err, v.Set, restored.Elem())
}
