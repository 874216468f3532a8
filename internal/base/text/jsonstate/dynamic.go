package jsonstate

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/big"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// typeTag begins the key under which a value in an any is written, if JSON would restore another type.
const typeTag = "go:"

// namedTypes are the types that an any may hold, besides slices and maps of them and pointers to them.
//
// Stored data: snapshots have these names.
var namedTypes = func() map[string]reflect.Type {
	types := map[string]reflect.Type{"interface {}": reflect.TypeFor[any]()}
	for _, v := range []any{
		false, "", 0, int8(0), int16(0), int32(0), int64(0), uint(0), uint8(0), uint16(0), uint32(0), uint64(0),
		float32(0), 0.0, complex64(0), 0i, struct{}{}, time.Time{}, time.Duration(0), big.Int{}, json.Number(""),
		python.Tuple{}, python.Set{}, python.FrozenSet{}, python.Dict{}, python.Kwargs{}, python.Date{}, python.ClassDict{},
		python.Ellipsis{}, python.URI{},
	} {
		types[fmt.Sprintf("%T", v)] = reflect.TypeOf(v)
	}
	return types
}()

// typeNamed returns the type with a name such as map[string][]int, or nil if an any may not hold it.
func typeNamed(name string) reflect.Type {
	if t := namedTypes[name]; t != nil {
		return t
	}
	var compose func(reflect.Type) reflect.Type
	if rest, ok := strings.CutPrefix(name, "[]"); ok {
		name, compose = rest, reflect.SliceOf
	} else if rest, ok := strings.CutPrefix(name, "*"); ok {
		name, compose = rest, reflect.PointerTo
	} else if rest, ok := strings.CutPrefix(name, "map["); ok {
		keyName, rest, _ := strings.Cut(rest, "]")
		key := namedTypes[keyName]
		if key == nil || !isScalar(key.Kind()) {
			return nil
		}
		name, compose = rest, func(elem reflect.Type) reflect.Type { return reflect.MapOf(key, elem) }
	} else {
		return nil
	}
	if elem := typeNamed(name); elem != nil {
		return compose(elem)
	}
	return nil
}

// named returns the layout of a type in an any, or nil.
func (ls *layouts) named(name string) *layout {
	l := ls.dynamic[name]
	if l == nil {
		if t := typeNamed(name); t != nil {
			l = ls.of(t, "")
			ls.dynamic[name] = l
		}
	}
	return l
}

// The names of the types that JSON's objects and arrays have in an any.
const objectType, arrayType = "map[string]interface {}", "[]interface {}"

// writeAny writes the content of an any.
func (e *encoder) writeAny(v reflect.Value) error {
	name := v.Type().String()
	l := e.layouts.named(name)
	if l == nil || l.Type != v.Type() {
		return fmt.Errorf("an any holds a %s, whose type JSON cannot restore: declare the field with that type", name)
	}
	if l.form != formScalar {
		v = addressable(v)
	}
	switch {
	case name == "bool", name == "string", name == "int64", (name == objectType || name == arrayType) && !v.IsNil():
		return e.write(l, v)
	case name == "float64" && isFinite(v.Float()):
		start := len(e.b)
		if e.b = appendScalar(e.b, v); isInteger(string(e.b[start:])) {
			e.b = append(e.b, ".0"...)
		}
		return nil
	}
	e.b = append(appendString(append(e.b, '{'), typeTag+name), ':')
	err := e.write(l, v)
	e.b = append(e.b, '}')
	return err
}

// readAny reads the content of an any, which is not nil.
func (d *decoder) readAny(v reflect.Value) bool {
	var name string
	switch d.tokens.PeekKind() {
	case '{':
		if !d.isPlain && bytes.HasPrefix(d.rest(), []byte(`{"`+typeTag)) { // A map would begin with a space.
			return d.readTagged(v)
		}
		name = objectType
	case '[':
		name = arrayType
	case '"':
		name = "string"
	case 't', 'f':
		name = "bool"
	default:
		v.Set(reflect.ValueOf(d.number(string(d.next()))))
		return true
	}
	return d.readAs(d.layouts.named(name), v)
}

func (d *decoder) readAs(l *layout, v reflect.Value) bool {
	content := reflect.New(l.Type).Elem()
	fits := d.read(l, content)
	if fits {
		v.Set(content)
	}
	return fits
}

func (d *decoder) readTagged(v reflect.Value) (fits bool) {
	for d.skipToken(); d.more(); {
		name := strings.TrimPrefix(string(unquote(d.next())), typeTag)
		if l := d.layouts.named(name); l != nil {
			fits = d.readAs(l, v)
		} else {
			d.drop(d.next(), "this build cannot restore a "+name+" in an any")
		}
	}
	return fits
}

// number returns a number in an any.  One that json.Marshal wrote is a float64, as json.Unmarshal would have it,
// unless that would round it.
func (d *decoder) number(text string) any {
	if f, err := parseFloat(text, 64); err == nil && (d.isPlain || !isInteger(text)) {
		return f
	}
	if n, err := strconv.ParseInt(text, 10, 64); err == nil {
		return n
	}
	return json.Number(text)
}
