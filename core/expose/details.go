package expose

import (
	"encoding"
	"fmt"
	"math/big"
	"reflect"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// Details is the introspection data that Pyro's metadata lacks: signatures and docstrings.  A
// daemon adds it as one more key when get_metadata of "Pyro.Daemon" is called with details=True, so
// other clients never see it.  Stock daemons answer such a call with a TypeError.
type Details struct {
	Class   string            `pyro:"class"`
	Doc     string            `pyro:"doc"`
	Methods map[string]string `pyro:"methods"` // signatures, as Python writes them: "(name: str) -> str"
	Docs    map[string]string `pyro:"docs"`    // docstrings of the methods that have one
}

// Details returns the details of the object as they are sent.
func (s *Servant) Details() map[string]any {
	methods, docs := map[string]any{}, map[string]any{}
	for _, m := range s.Methods {
		methods[m.Name] = m.signature()
		if m.Doc != "" {
			docs[m.Name] = m.Doc
		}
	}
	return map[string]any{"class": s.Class, "doc": s.Doc, "methods": methods, "docs": docs}
}

// signature returns how a method is called, with the types only if they are known.
func (m *Method) signature() string {
	if m.Signature != "" {
		return m.Signature
	}
	return m.signatureWith(nil) + resultHint("")
}

// signatureWith returns the parameter list in parentheses, with type hints.  Unnamed parameters are
// positional-only, which Python marks with a slash after them.
func (m *Method) signatureWith(hints []string) string {
	hint := func(i int) string {
		if i < len(hints) && hints[i] != "" {
			return ": " + hints[i]
		}
		return ""
	}
	var list []string
	positional := 0
	for i, p := range m.Params {
		text := m.paramName(i) + hint(i)
		if p.Optional {
			text += " = " + pythonText(p.Default)
		}
		list = append(list, text)
		if p.Name == "" {
			positional = i + 1
		}
	}
	if positional > 0 {
		list = append(list[:positional:positional], append([]string{"/"}, list[positional:]...)...)
	}
	if m.Variadic {
		list = append(list, "*args"+hint(len(m.Params)))
	}
	if m.Kwargs {
		list = append(list, "**kwargs")
	}
	return "(" + strings.Join(list, ", ") + ")"
}

func resultHint(hint string) string {
	if hint == "" {
		return ""
	}
	return " -> " + hint
}

// pythonText returns a default value as Python writes it.
func pythonText(v any) string {
	switch v := v.(type) {
	case nil:
		return "None"
	case bool:
		return map[bool]string{true: "True", false: "False"}[v]
	case string:
		return fmt.Sprintf("%q", v)
	}
	return fmt.Sprint(v)
}

// signature returns the signature of a Go method in Python's syntax, with type hints.
func (b *boundMethod) signature(m *Method) string {
	hints := make([]string, len(b.types))
	for i, t := range b.types {
		hints[i] = typeHint(t)
	}
	t := b.fn.Type()
	results := make([]string, b.returnCount)
	for i := range results {
		results[i] = typeHint(t.Out(i))
	}
	switch len(results) {
	case 0:
		return m.signatureWith(hints) + resultHint("None")
	case 1:
		return m.signatureWith(hints) + resultHint(results[0])
	}
	return m.signatureWith(hints) + resultHint("tuple["+strings.Join(results, ", ")+"]")
}

// knownHints holds the type hints of types that have a special encoding (docs/reference/values.md).
var knownHints = map[reflect.Type]string{
	reflect.TypeFor[time.Time]():         "datetime",
	reflect.TypeFor[time.Duration]():     "float",
	reflect.TypeFor[big.Int]():           "int",
	reflect.TypeFor[python.Date]():       "date",
	reflect.TypeFor[python.Tuple]():      "tuple",
	reflect.TypeFor[python.Set]():        "set",
	reflect.TypeFor[python.FrozenSet]():  "frozenset",
	reflect.TypeFor[python.Dict]():       "dict",
	reflect.TypeFor[python.URI]():        "URI",
	reflect.TypeFor[python.ProxyState](): "Proxy",
}

// proxy matches *core.Proxy, which this package cannot import.
type proxy interface {
	python.Marshaler
	URI() python.URI
}

// typeHint returns Python's type hint for t.  It is for people, and omits the fields of structs.
func typeHint(t reflect.Type) string {
	if t.Kind() == reflect.Pointer && t.Elem().Kind() != reflect.Pointer { // a type may be a pointer to itself
		t = t.Elem()
	}
	if hint, ok := knownHints[t]; ok {
		return hint
	}
	switch pointer := reflect.PointerTo(t); {
	case pointer.Implements(reflect.TypeFor[proxy]()):
		return "Proxy"
	case pointer.Implements(reflect.TypeFor[encoding.TextMarshaler]()):
		return "str"
	}
	switch t.Kind() {
	case reflect.Bool:
		return "bool"
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64,
		reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64, reflect.Uintptr:
		return "int"
	case reflect.Float32, reflect.Float64:
		return "float"
	case reflect.Complex64, reflect.Complex128:
		return "complex"
	case reflect.String:
		return "str"
	case reflect.Slice, reflect.Array:
		if t.Elem().Kind() == reflect.Uint8 {
			return "bytes"
		}
		return listHint("list", t.Elem())
	case reflect.Map, reflect.Struct:
		return "dict"
	case reflect.Func: // an iterator
		return listHint("Iterator", t.In(0).In(0))
	}
	return "Any"
}

// listHint names the item type only if it is simple, so that the recursion ends for recursive
// types.
func listHint(list string, item reflect.Type) string {
	if k := item.Kind(); k == reflect.Slice || k == reflect.Array || k == reflect.Pointer || k == reflect.Func {
		return list
	}
	return list + "[" + typeHint(item) + "]"
}
