package python

import (
	"bufio"
	"bytes"
	_ "embed"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"maps"
	"math"
	"math/big"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// goldenText is what Pyro5 writes, made by testdata/golden.py.
//
//go:embed testdata/golden.txt
var goldenText string

type goldenVector struct {
	serializer Serializer
	kind, name string
	data       []byte
	refused    string // the class of Python's exception if there is no data
}

func goldenVectors(tb testing.TB) []goldenVector {
	tb.Helper()
	var vectors []goldenVector
	for s := bufio.NewScanner(strings.NewReader(goldenText)); s.Scan(); {
		if strings.HasPrefix(s.Text(), "#") {
			continue
		}
		f := strings.Split(s.Text(), "\t")
		if len(f) != 4 {
			tb.Fatalf("golden.txt: %q", s.Text())
		}
		v := goldenVector{kind: f[1], name: f[2]}
		var ok bool
		if v.serializer, ok = SerializerByName(f[0]); !ok {
			tb.Fatalf("golden.txt: no serializer %q", f[0])
		}
		var err error
		if v.data, err = hex.DecodeString(f[3]); err != nil {
			v.refused, v.data = f[3], nil
		}
		vectors = append(vectors, v)
	}
	if len(vectors) < 600 {
		tb.Fatalf("golden.txt has %d vectors", len(vectors))
	}
	return vectors
}

func ints(n int) []any {
	v := make([]any, n)
	for i := range v {
		v[i] = int64(i)
	}
	return v
}

func nestedList(depth int) any {
	v := []any{}
	for range depth - 1 {
		v = []any{v}
	}
	return v
}

// goldenValues are the Go values of the names in golden.py, as the richest serializer would read
// them.
func goldenValues() map[string]any {
	allBytes := make([]byte, 256)
	dict20 := map[string]any{}
	for i := range 256 {
		allBytes[i] = byte(i)
	}
	for i := range 20 {
		dict20[fmt.Sprintf("%02d", i)] = int64(i)
	}
	nan, inf := math.NaN(), math.Inf(1)
	obj := URI{Protocol: "PYRO", Object: "o", Host: "h", Port: 1}
	bad := &Exception{Class: ValueError, Args: []any{"bad"}}
	shared := []any{int64(1), "shared"}
	wrapper := ClassDict{"Pyro5.core._ExceptionWrapper", map[string]any{"exception": bad}}
	proxy := ProxyState{URI: obj, Handshake: "hello"}
	values := map[string]any{
		"none": nil, "true": true, "false": false,
		"complex 1+2j": 1 + 2i, "complex -1-2j": -1 - 2i, "complex 2j": 2i, "complex inf": complex(inf, -inf), "complex nan": complex(nan, 1),
		"str empty": "", "str ascii": "hello", "str single": "it's", "str double": `say "x"`, "str both": `'"`,
		"str escapes": "a\\b\nc\rd\te\bf\fg\vh", "str controls": "\x00\x01\x1f\x7f\u0080\u009f\u00a0\u00ad", "str latin": "café",
		"str euro": "€", "str emoji": "😀", "str separators": "\u2028\u2029\ufeff\u200b", "str 31": strings.Repeat("a", 31),
		"str 32": strings.Repeat("a", 32), "str 255": strings.Repeat("a", 255), "str 256": strings.Repeat("a", 256),
		"str private": "\ue000\U000e0001", "str surrogate": "a\xed\xa0\x80b\xed\xbf\xbf",
		"bytes empty": []byte{}, "bytes": []byte("xyz"), "bytes all": allBytes, "bytearray": []byte("xyz"),
		"list empty": []any{}, "list": []any{int64(1), "a", 2.5, nil, true}, "list 20": ints(20), "list 190 deep": nestedList(190),
		"list nested": []any{[]any{}, []any{[]any{int64(1)}}, Tuple{int64(2)}},
		"tuple empty": Tuple{}, "tuple 1": Tuple{int64(1)}, "tuple": Tuple{int64(1), "a"}, "tuple 300": Tuple(ints(300)),
		"set empty": Set{}, "set 1": Set{int64(1)}, "set str": Set{"a"}, "set tuple": Set{Tuple{int64(1), "a"}},
		"set 3": Set(ints(4)[1:]), "frozenset empty": FrozenSet{}, "frozenset 1": FrozenSet{int64(1)},
		"set frozenset": Set{FrozenSet{int64(1)}},
		"dict empty":    map[string]any{}, "dict": map[string]any{"a": int64(1), "b": []any{int64(2)}}, "dict 20": dict20,
		"dict nested":     map[string]any{"a": map[string]any{"b": map[string]any{}}},
		"dict int keys":   Dict{{int64(1), "a"}, {int64(-2), "b"}},
		"dict tuple keys": Dict{{Tuple{int64(1), int64(2)}, "x"}}, "dict float keys": Dict{{1.5, int64(1)}},
		"dict bool keys": Dict{{true, int64(1)}}, "dict none keys": Dict{{nil, int64(1)}}, "dict bytes keys": Dict{{[]byte("k"), int64(1)}},
		"dict mixed keys": Dict{{"a", int64(1)}, {int64(1), "b"}},
		"date":            Date{2024, 1, 2}, "date first": Date{1, 1, 1}, "date last": Date{9999, 12, 31},
		"datetime":               time.Date(2024, 1, 2, 3, 4, 5, 678000, time.UTC),
		"datetime 1969":          time.Date(1969, 12, 31, 23, 59, 58, 500000000, time.UTC),
		"datetime aware":         time.Date(2024, 1, 2, 3, 4, 5, 678000, time.UTC),
		"datetime aware seconds": time.Date(2024, 1, 2, 3, 4, 5, 0, time.FixedZone("", -9000)),
		"ellipsis":               Ellipsis{},
		"uuid":                   "00000000-0000-0000-0000-000000000001", "decimal": "1.10",
		"shared": []any{shared, shared, "shared"},
		"exception": &Exception{Class: ValueError, Args: []any{"bad", int64(1)}, Attributes: map[string]any{"extra": int64(5)},
			Traceback: []string{"Traceback\n", "ValueError: bad\n"}},
		"exception plain": NamingError.New("unknown name: x"), "exception empty": &Exception{Class: StopIteration},
		"exception in list": []any{ExceptionClass("builtins.KeyError").New("k")},
		"exception wrapper": wrapper, "batch result": []any{int64(1), wrapper},
		"uri": obj, "uri unix": URI{Protocol: "PYRO", Object: "o", Socket: "/tmp/s"},
		"uri ipv6": URI{Protocol: "PYRO", Object: "o", Host: "::1", Port: 1}, "uri name": URI{Protocol: "PYRONAME", Object: "n"},
		"uri name host": URI{Protocol: "PYRONAME", Object: "n", Host: "h", Port: 9090}, "uri meta": URI{Protocol: "PYROMETA", Object: "a"},
		"uri metas":   URI{Protocol: "PYROMETA", Object: "a,b", Host: "h", Port: 1},
		"uri in list": []any{obj}, "uri in tuple": Tuple{obj, Set{"a"}},
		"proxy": proxy, "proxy metadata": ProxyState{URI: obj, Oneway: []string{"ow"}, Methods: []string{"m", "ow"}, Attrs: []string{"a"},
			Handshake: "hello", Serializer: "json"},
		"proxy in dict": map[string]any{"p": proxy},
		"shape":         ClassDict{"shapes.Shape", map[string]any{"name": "circle", "size": int64(3)}},
		"connect":       map[string]any{"handshake": "hello", "object": "obj1"},
		"connectok": map[string]any{"handshake": "hello",
			"meta": map[string]any{"attrs": Set{"a"}, "methods": Set{"m"}, "oneway": Set{}}},
	}
	return values
}

// goldenValue returns the Go value of a name; numbers are named by their value.
func goldenValue(tb testing.TB, values map[string]any, name string) any {
	tb.Helper()
	if digits, ok := strings.CutPrefix(name, "int "); ok {
		n, _ := new(big.Int).SetString(digits, 10)
		return intValue(n)
	}
	if text, ok := strings.CutPrefix(name, "float "); ok {
		f, err := strconv.ParseFloat(text, 64)
		if err != nil {
			tb.Fatal(err)
		}
		return f
	}
	v, ok := values[name]
	if !ok {
		tb.Fatalf("no Go value for %q", name)
	}
	return v
}

func goldenRequests() map[string]Request {
	obj := URI{Protocol: "PYRO", Object: "o", Host: "h", Port: 1}
	none := map[string]any{}
	call := func(kwargs map[string]any, args ...any) Request { return Request{"obj1", "meth", args, kwargs} }
	return map[string]Request{
		"call":              call(map[string]any{"k": 2.5}, int64(1), "x"),
		"no arguments":      call(none),
		"one argument":      call(none, "x"),
		"list of arguments": call(none, int64(1), []any{int64(2)}),
		"unicode":           {"€", "café", []any{"😀"}, map[string]any{"é": int64(1)}},
		"get attribute":     {"obj1", "__getattr__", []any{"a"}, nil},
		"set attribute":     {"obj1", "__setattr__", []any{"a", []any{int64(1)}}, nil},
		"batch": {"obj1", "<batch>", []any{Tuple{"m", Tuple{int64(1)}, none},
			Tuple{"n", Tuple{}, map[string]any{"k": int64(1)}}}, nil},
		"uri argument":       call(map[string]any{"uri": obj}, obj),
		"exception argument": call(none, ValueError.New("bad")),
		"values": call(map[string]any{"a": int64(1), "b": nil}, nil, true, int64(-5), new(big.Int).Lsh(big.NewInt(1), 70), 1.5, "x",
			[]any{int64(1)}, map[string]any{"a": map[string]any{"b": int64(2)}}),
		"bytes argument": call(none, []byte("xyz")),
		"register": {"Pyro.NameServer", "register", []any{"n", "PYRO:o@h:1"},
			map[string]any{"metadata": []any{"a"}, "safe": true}},
	}
}

// asRead returns what becomes of v in a message of a format (docs/reference/values.md).
func asRead(format string, v any) any {
	each := func(items []any) []any {
		out := make([]any, len(items))
		for i, x := range items {
			out[i] = asRead(format, x)
		}
		return out
	}
	lists := format == "json" || format == "msgpack"
	switch v := v.(type) {
	case []any:
		return each(v)
	case Tuple:
		if lists {
			return each(v)
		}
		return Tuple(each(v))
	case Set:
		if lists {
			return each(v)
		}
		if format == "serpent" && len(v) == 0 {
			return Tuple{}
		}
		if format == "serpent" {
			return v // bytes are literals in it
		}
		return Set(each(v))
	case FrozenSet:
		if format == "marshal" || format == "xml" {
			return FrozenSet(each(v))
		}
		return asRead(format, Set(v))
	case map[string]any:
		out := map[string]any{}
		for k, x := range v {
			out[k] = asRead(format, x)
		}
		return out
	case Dict:
		return dictAsRead(format, v)
	case []byte:
		if format == "serpent" {
			return map[string]any{"data": base64.StdEncoding.EncodeToString(v), "encoding": "base64"}
		}
	case Date:
		if format != "msgpack" && format != "xml" {
			return fmt.Sprintf("%04d-%02d-%02d", v.Year, v.Month, v.Day)
		}
	case *Exception:
		e := *v
		e.Args = each(v.Args)
		e.Attributes, _ = asRead(format, v.Attributes).(map[string]any)
		return &e
	case ClassDict:
		return ClassDict{v.Class, asRead(format, v.Attrs).(map[string]any)}
	case ProxyState:
		v.Handshake = asRead(format, v.Handshake)
		return v
	}
	return v
}

func dictAsRead(format string, d Dict) any {
	var out Dict
	text := true
	for _, p := range d {
		k := p.Key
		if format == "json" {
			k = jsonKeys[fmt.Sprint(k)]
		}
		if _, ok := k.(string); !ok {
			text = false
		}
		out = append(out, Pair{k, asRead(format, p.Value)})
	}
	if !text {
		return out
	}
	m := map[string]any{}
	for _, p := range out {
		m[p.Key.(string)] = p.Value
	}
	return m
}

// jsonKeys are the keys of the golden values as json writes them.
var jsonKeys = map[string]any{"1": "1", "-2": "-2", "a": "a", "1.5": "1.5", "true": "true", "<nil>": "null"}

// show prints a value so that two print the same if they are equal, NaN and times included.
func show(v any) string {
	switch v := v.(type) {
	case nil, bool, int64, *big.Int:
		return fmt.Sprint(v)
	case float64:
		if math.IsNaN(v) {
			return "float nan"
		}
		return fmt.Sprintf("float %v %x", v, math.Float64bits(v))
	case complex128:
		return fmt.Sprintf("complex(%s, %s)", show(real(v)), show(imag(v)))
	case string:
		return strconv.Quote(v)
	case []byte:
		return fmt.Sprintf("bytes %x", v)
	case []any:
		return "list[" + showAll(v) + "]"
	case Tuple:
		return "tuple(" + showAll(v) + ")"
	case Set:
		return "set{" + showAll(v) + "}"
	case FrozenSet:
		return "frozenset{" + showAll(v) + "}"
	case map[string]any:
		if v == nil {
			return "nil map"
		}
		return "dict{" + showMap(v) + "}"
	case Dict:
		var b strings.Builder
		for _, p := range v {
			fmt.Fprintf(&b, "%s: %s, ", show(p.Key), show(p.Value))
		}
		return "Dict{" + b.String() + "}"
	case time.Time:
		return "time " + strconv.FormatInt(v.UnixMicro(), 10)
	case *Exception:
		return fmt.Sprintf("%s(%s){%s} %q", v.Class, showAll(v.Args), showMap(v.Attributes), v.Traceback)
	case ClassDict:
		return fmt.Sprintf("class %s{%s}", v.Class, showMap(v.Attrs))
	case ProxyState:
		return fmt.Sprintf("proxy %s %q %q %q %s %q", v.URI, v.Oneway, v.Methods, v.Attrs, show(v.Handshake), v.Serializer)
	}
	return fmt.Sprintf("%T%+v", v, v)
}

func showAll(items []any) string {
	s := make([]string, len(items))
	for i, v := range items {
		s[i] = show(v)
	}
	return strings.Join(s, ", ")
}

func showMap(m map[string]any) string {
	var b strings.Builder
	for _, k := range slices.Sorted(maps.Keys(m)) {
		fmt.Fprintf(&b, "%q: %s, ", k, show(m[k]))
	}
	return b.String()
}

func showRequest(r Request) string {
	return fmt.Sprintf("%q %q (%s) %s", r.Object, r.Method, showAll(r.Args), show(r.Kwargs))
}

func abbreviate(s string) string {
	if len(s) > 300 {
		return s[:300] + "..."
	}
	return s
}

// What Pyro5 writes and nobody can read, Pyro5 included.
var goldenUnreadable = map[string]bool{
	"serpent dict bytes keys": true, "msgpack dict tuple keys": true,
}

// What is read as another value than asRead says: Python's times without a zone are text in the
// formats without a type for them.
var goldenRead = map[string]any{
	"serpent datetime": "2024-01-02T03:04:05.000678", "json datetime": "2024-01-02T03:04:05.000678",
	"serpent datetime 1969": "1969-12-31T23:59:58.500000", "json datetime 1969": "1969-12-31T23:59:58.500000",
	"serpent datetime aware": "2024-01-02T03:04:05.000678+00:00", "json datetime aware": "2024-01-02T03:04:05.000678+00:00",
	"serpent datetime aware seconds": "2024-01-02T03:04:05-02:30", "json datetime aware seconds": "2024-01-02T03:04:05-02:30",
}

func TestGoldenRead(t *testing.T) {
	t.Parallel()
	values, requests := goldenValues(), goldenRequests()
	for _, g := range goldenVectors(t) {
		if g.refused != "" {
			continue
		}
		key := g.serializer.Name() + " " + g.name
		var got, want string
		var err error
		if g.kind == "request" {
			var r Request
			r, err = g.serializer.ParseRequest(g.data)
			w := requests[g.name]
			w.Args = asRead(g.serializer.Name(), w.Args).([]any)
			got, want = showRequest(r), showRequest(w)
		} else {
			var v any
			v, err = g.serializer.ParseValue(g.data)
			w, ok := goldenRead[key]
			if !ok {
				w = asRead(g.serializer.Name(), goldenValue(t, values, g.name))
			}
			got, want = show(v), show(w)
		}
		switch {
		case goldenUnreadable[key]:
			if err == nil {
				t.Errorf("%s %s: got %s, want an error", g.kind, key, got)
			}
		case err != nil:
			t.Errorf("%s %s: %q: %v", g.kind, key, g.data, err)
		case got != want:
			t.Errorf("%s %s: %q:\n got %s\nwant %s", g.kind, key, g.data, abbreviate(got), abbreviate(want))
		}
	}
}

// What is written otherwise than by Pyro5, for a reason.
var goldenFree = map[string]string{
	"set 3":             "the order of sets is free",
	"uri metas":         "the order of sets is free",
	"shape":             "the order of attributes is free",
	"list of arguments": "Args has no type: a tuple is written where the stock client has one",
	"datetime":          "the formats that write text: a Go time has a zone",
	"datetime 1969":     "the formats that write text: a Go time has a zone",
}

// What Pyro5 refuses to write and we write, because Pyro5 reads it.
var goldenMore = map[string]string{
	"frozenset empty": "a list in json and msgpack", "frozenset 1": "a list in json and msgpack", "set frozenset": "lists in json and msgpack",
	"exception in list": "marshal", "batch result": "marshal", "uri in list": "marshal", "uri in tuple": "marshal", "proxy in dict": "marshal",
	"get attribute": "marshal", "set attribute": "marshal", "batch": "marshal", "decimal": "marshal: it is a str here",
	"ellipsis": "serpent, marshal", "datetime aware": "msgpack", "datetime aware seconds": "msgpack", "dict none keys": "serpent",
}

func TestGoldenWrite(t *testing.T) {
	t.Parallel()
	values, requests := goldenValues(), goldenRequests()
	prefix := []byte("before")
	for _, g := range goldenVectors(t) {
		key := g.serializer.Name() + " " + g.name
		var got []byte
		var err error
		if g.kind == "request" {
			got, err = g.serializer.AppendRequest(slices.Clone(prefix), requests[g.name])
		} else {
			got, err = g.serializer.AppendValue(slices.Clone(prefix), goldenValue(t, values, g.name))
		}
		if !bytes.HasPrefix(got, prefix) || err != nil && len(got) != len(prefix) {
			t.Errorf("%s %s: got %q, want it to begin with %q", g.kind, key, got, prefix)
			continue
		}
		got = got[len(prefix):]
		switch {
		case key == "serpent set frozenset", key == "msgpack dict tuple keys":
			if err == nil {
				t.Errorf("%s %s: got %q, want an error", g.kind, key, got)
			}
		case g.refused != "" && (goldenMore[g.name] == "" || key == "json ellipsis" || key == "msgpack ellipsis" || strings.HasPrefix(key, "marshal datetime")):
			if err == nil {
				t.Errorf("%s %s: got %q, want an error as Pyro5's %s", g.kind, key, got, g.refused)
			}
		case err != nil:
			t.Errorf("%s %s: %v", g.kind, key, err)
		case g.refused != "" || g.serializer.Name() == "marshal" || key == "serpent dict bytes keys",
			goldenFree[g.name] != "" && key != "msgpack datetime" && key != "msgpack datetime 1969":
			writtenIsRead(t, g, got, values, requests)
		case !bytes.Equal(got, g.data):
			t.Errorf("%s %s:\n got %q\nwant %q", g.kind, key, got, g.data)
		}
	}
}

// writtenIsRead checks data that cannot be compared by its bytes.
func writtenIsRead(t *testing.T, g goldenVector, data []byte, values map[string]any, requests map[string]Request) {
	t.Helper()
	if g.kind == "request" {
		r, err := g.serializer.ParseRequest(data)
		if got, want := showRequest(r), showRequest(requests[g.name]); err != nil || got != want {
			t.Errorf("%s %s: %q: got %s, %v, want %s", g.serializer.Name(), g.name, data, got, err, want)
		}
		return
	}
	v := goldenValue(t, values, g.name)
	if when, ok := v.(time.Time); ok && g.serializer.Name() != "msgpack" {
		v = when.Format("2006-01-02T15:04:05.000000-07:00")
	} else {
		v = asRead(g.serializer.Name(), v)
	}
	read, err := g.serializer.ParseValue(data)
	if got, want := show(read), show(v); err != nil || got != want {
		t.Errorf("%s %s: %q: got %s, %v, want %s", g.serializer.Name(), g.name, data, got, err, want)
	}
}
