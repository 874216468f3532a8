package interop

import (
	"encoding/base64"
	"encoding/hex"
	"flag"
	"fmt"
	"math"
	"math/big"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/pyvalues"
)

var (
	valuesSeed  = flag.Uint64("values.seed", 1, "where the random values of TestValues begin")
	valuesCount = flag.Int("values.count", 300, "how many random values TestValues makes for each serializer and direction")
)

// TestValuesFromPython has Python make random values.  Go reads what Python reads in its own
// messages; and what Go writes of that, Python reads as the same again.
func TestValuesFromPython(t *testing.T) {
	t.Parallel()
	t.Logf("-values.seed %d -values.count %d", *valuesSeed, *valuesCount)
	made, errs, code := run(t, nil, "", script(t, "values.py"), "make", strconv.FormatUint(*valuesSeed, 10), strconv.Itoa(*valuesCount))
	if code != 0 {
		t.Fatalf("values.py make: exit code %d: %s", code, errs)
	}
	var input strings.Builder
	var wants []string
	for line := range strings.Lines(made) {
		part := strings.Split(strings.TrimSuffix(line, "\n"), "\t")
		if len(part) != 3 {
			t.Fatalf("values.py: %q", line)
		}
		v, s := readHex(t, part[0], part[1])
		if got := pyvalues.Text(v); got != part[2] {
			t.Errorf("%s %s: Go reads what Python does not:\n got %s\nwant %s", part[0], short(part[1]), short(got), short(part[2]))
			continue
		}
		data, err := s.AppendValue(nil, v)
		if err != nil {
			t.Errorf("%s %s: cannot be written again: %v", part[0], short(part[1]), err)
			continue
		}
		fmt.Fprintf(&input, "%s %x\n", part[0], data)
		wants = append(wants, part[2])
	}
	if len(wants) != 4**valuesCount {
		t.Errorf("%d values, want %d", len(wants), 4**valuesCount)
	}
	inputs := strings.Split(input.String(), "\n")
	for i, got := range readByPython(t, input.String()) {
		if got[0] != wants[i] {
			t.Errorf("%s: Python reads in what Go wrote\n got %s\nwant %s", short(inputs[i]), short(got[0]), short(wants[i]))
		}
	}
}

// TestValuesFromGo has Go make random values.  Python reads what Go reads in its own messages,
// which is what docs/reference/values.md says; and what Python writes of that, Go reads as the same again.
func TestValuesFromGo(t *testing.T) {
	t.Parallel()
	t.Logf("-values.seed %d -values.count %d", *valuesSeed, *valuesCount)
	var input strings.Builder
	var wants []string
	for i, name := range []string{"serpent", "marshal", "json", "msgpack"} {
		s, _ := python.SerializerByName(name)
		maker := valueMaker{Rand: rand.New(rand.NewPCG(*valuesSeed, uint64(i))), format: name}
		for range *valuesCount {
			v := maker.value(0)
			data, err := s.AppendValue(nil, v)
			if err != nil {
				t.Fatalf("%s: cannot write %s: %v", name, pyvalues.Text(v), err)
			}
			read, err := s.ParseValue(data)
			got, want := pyvalues.Text(read), pyvalues.Text(carried(name, v))
			if err != nil || got != want {
				t.Errorf("%s %q: Go reads in what it wrote\n got %s, %v\nwant %s", name, short(string(data)), short(got), err, short(want))
			}
			fmt.Fprintf(&input, "%s %x\n", name, data)
			wants = append(wants, want)
		}
	}
	again := make(map[string]int)
	inputs := strings.Split(input.String(), "\n")
	for i, got := range readByPython(t, input.String()) {
		name, data, _ := strings.Cut(inputs[i], " ")
		if got[0] != wants[i] {
			t.Errorf("%s %s: Python reads in what Go wrote\n got %s\nwant %s", name, short(data), short(got[0]), short(wants[i]))
			continue
		}
		if strings.HasPrefix(got[1], "!") {
			continue // Python reads more than it writes
		}
		v, _ := readHex(t, name, got[1])
		if text := pyvalues.Text(v); text != wants[i] {
			t.Errorf("%s %s: Go reads in what Python wrote\n got %s\nwant %s", name, short(got[1]), short(text), short(wants[i]))
		}
		again[name]++
	}
	for _, name := range []string{"serpent", "json", "msgpack", "marshal"} {
		if again[name] < *valuesCount/2 {
			t.Errorf("%s: Python wrote only %d of %d values again", name, again[name], *valuesCount)
		}
	}
}

func readHex(t *testing.T, name, data string) (any, python.Serializer) {
	t.Helper()
	s, ok := python.SerializerByName(name)
	b, err := hex.DecodeString(data)
	if !ok || err != nil {
		t.Fatalf("%s %s: %v", name, short(data), err)
	}
	v, err := s.ParseValue(b)
	if err != nil {
		t.Errorf("%s %s: %v", name, short(data), err)
	}
	return v, s
}

// readByPython returns what values.py reads, and writes of it.
func readByPython(t *testing.T, input string) [][2]string {
	t.Helper()
	out, errs, code := run(t, nil, input, script(t, "values.py"), "read")
	var lines [][2]string
	for line := range strings.Lines(out) {
		text, data, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "\t")
		lines = append(lines, [2]string{text, data})
	}
	if n := strings.Count(input, "\n"); code != 0 || len(lines) != n {
		t.Fatalf("values.py read: exit code %d, %d lines, want %d: %s", code, len(lines), n, errs)
	}
	return lines
}

// short abbreviates what is shown of a failure.
func short(s string) string {
	if len(s) > 1500 {
		return s[:1500] + "..."
	}
	return s
}

// valueMaker makes random values that a serializer can express.
type valueMaker struct {
	*rand.Rand
	format string
	flat   bool // no objects: Pyro5 leaves the dicts of those that are inside of another, but with msgpack
}

func (m valueMaker) value(depth int) any {
	kinds := 12
	if depth < 4 {
		kinds = 18
	}
	switch m.IntN(kinds) {
	case 0:
		return nil
	case 1:
		return m.IntN(2) == 0
	case 2, 3:
		return m.int()
	case 4, 5:
		return m.float()
	case 6, 7:
		return m.text()
	case 8, 9, 10:
		return m.special()
	case 11:
		if m.flat {
			return m.text()
		}
		return m.object(depth + 1)
	case 12, 13:
		return m.items(depth + 1)
	case 14:
		return python.Tuple(m.items(depth + 1))
	case 15:
		return m.dict(depth + 1)
	case 16:
		return m.set(depth + 1)
	}
	return m.textDict(depth + 1)
}

func (m valueMaker) int() any {
	n := new(big.Int).SetUint64(m.Uint64())
	n.Rsh(n, uint(m.IntN(64)))
	if m.IntN(4) == 0 {
		n.Lsh(n, uint(m.IntN(300)))
	}
	n.Add(n, big.NewInt(int64(m.IntN(3)-1)))
	if m.IntN(2) == 0 {
		n.Neg(n)
	}
	if n.IsInt64() {
		return n.Int64()
	}
	return n
}

func (m valueMaker) float() float64 {
	if m.flat && m.format == "serpent" {
		return m.Float64() // nan is an object there
	}
	special := []float64{math.Inf(1), math.Inf(-1), math.NaN(), math.Copysign(0, -1), 5e-324, 1e16, 1e15, 1e-4, 1e-5, 1 << 53, 1e22, math.MaxFloat64}
	switch m.IntN(4) {
	case 0:
		return math.Float64frombits(m.Uint64())
	case 1:
		return special[m.IntN(len(special))]
	case 2:
		return float64(m.IntN(2000) - 1000)
	}
	return math.Round(m.Float64()*1e5) / 1e2
}

func (m valueMaker) text() string {
	alphabets := []string{"abcdefghij", "abc \t\n\r'\"\\", "\x00\x01\x1f\x7f\u0080\u009f\u00a0\u00ad ~", "éà€中\u05d0", "😀🧿\U0010ffff\U000e0001",
		"\u2028\u2029\ufeff\u200b\u0301\u0378\ufffe\uffff\ue000", "{}[]()<>&;:,#%$@`0123456789.eE+-_ jNulTrFa"}
	alphabet := []rune(alphabets[m.IntN(len(alphabets))])
	var b strings.Builder
	for range m.size() {
		if m.IntN(50) == 0 && (m.format == "serpent" || m.format == "marshal") {
			b.WriteString([]string{"\xed\xa0\x80", "\xed\xbf\xbf"}[m.IntN(2)]) // halves of surrogate pairs
			continue
		}
		b.WriteRune(alphabet[m.IntN(len(alphabet))])
	}
	return b.String()
}

func (m valueMaker) size() int {
	if m.IntN(6) == 0 {
		return []int{15, 16, 31, 32, 255, 256, 300}[m.IntN(7)]
	}
	return m.IntN(12)
}

func (m valueMaker) bytes() []byte {
	b := make([]byte, m.size())
	for i := range b {
		b[i] = byte(m.Uint32())
	}
	return b
}

// special are values that not every format has.
func (m valueMaker) special() any {
	when := time.Date(1970+m.IntN(130), 1, 1+m.IntN(365), m.IntN(24), m.IntN(60), m.IntN(60), m.IntN(2)*m.IntN(1e6)*1000, time.UTC)
	switch n := m.IntN(6); {
	case n < 2 && m.format != "json":
		return m.bytes()
	case n == 2 && m.format != "json":
		re, im := m.float(), m.float()
		if m.format == "serpent" && (re*im != re*im || re*im == 0) {
			return complex(1.5, -2) // Pyro5 does not read what it writes for nan, and reads -0.0 as 0.0 here
		}
		return complex(re, im)
	case n == 3 && m.format != "marshal":
		return when
	case n == 4 && m.format != "marshal":
		return python.Date{Year: 1 + m.IntN(9999), Month: time.Month(1 + m.IntN(12)), Day: 1 + m.IntN(28)}
	case n == 5 && (m.format == "marshal" || m.format == "serpent"):
		return python.Ellipsis{}
	}
	return m.text()
}

func (m valueMaker) object(depth int) any {
	uris := []string{"PYRO:obj@host:1", "PYRO:o@./u:/tmp/s", "PYRO:o@[::1]:9090", "PYRONAME:n", "PYRONAME:n@h:1", "PYROMETA:a,b", "PYROMETA:a@h:1"}
	uri, err := python.ParseURI(uris[m.IntN(len(uris))])
	if err != nil {
		panic(err)
	}
	m.flat = m.format != "msgpack"
	classes := []python.ExceptionClass{python.ValueError, python.NamingError, python.RuntimeError, python.SecurityError, "builtins.KeyError", python.ProtocolError}
	switch m.IntN(4) {
	case 0:
		return uri
	case 1:
		return python.ProxyState{URI: uri, Oneway: []string{"a"}, Methods: []string{"a", "b"}, Attrs: []string{}, Handshake: m.value(depth)}
	case 2:
		e := &python.Exception{Class: classes[m.IntN(len(classes))], Args: m.items(depth), Attributes: m.attributes(depth)}
		if m.IntN(2) == 0 {
			e.Traceback = []string{"Traceback\n", "café: bad\n"}
		}
		return e
	}
	return python.ClassDict{Class: "fuzz.Thing", Attrs: m.attributes(depth)}
}

func (m valueMaker) attributes(depth int) map[string]any {
	names := []string{"name", "size", "price", "café", "_x", "items"}
	attrs := make(map[string]any)
	for range m.IntN(4) {
		attrs[names[m.IntN(len(names))]] = m.value(depth)
	}
	return attrs
}

func (m valueMaker) count() int {
	if m.IntN(8) == 0 {
		return 17
	}
	return m.IntN(4)
}

func (m valueMaker) items(depth int) []any {
	items := make([]any, m.count())
	for i := range items {
		items[i] = m.value(depth)
	}
	return items
}

// key makes what is hashable in Python after it was read, and equal to itself.
func (m valueMaker) key(depth int) any {
	switch n := m.IntN(8); {
	case n == 0 && m.format == "msgpack":
		return m.bytes()
	case m.format == "json" || m.format == "msgpack":
	case n == 0 && m.format == "marshal": // Pyro5 does not read what it writes with serpent
		return m.bytes()
	case n == 1:
		return m.int()
	case n == 2:
		return m.Float64() + 0.5 + float64(m.IntN(1000)) // 1.0 is 1 and True in Python
	case n == 3:
		return nil
	case n == 4 && depth < 4:
		return python.Tuple{m.key(depth + 1), m.key(depth + 1)}
	case n == 5 && depth < 4 && m.format == "marshal":
		return python.FrozenSet{m.key(depth + 1)}
	}
	return m.text()
}

func (m valueMaker) set(depth int) any {
	items := make([]any, m.count())
	for i := range items {
		items[i] = m.key(depth)
	}
	if m.IntN(3) == 0 {
		return python.FrozenSet(items)
	}
	return python.Set(items)
}

func (m valueMaker) dict(depth int) python.Dict {
	seen := make(map[string]bool)
	d := python.Dict{}
	for range m.count() {
		k := m.key(depth)
		if text := pyvalues.Text(k); !seen[text] {
			seen[text] = true
			d = append(d, python.Pair{Key: k, Value: m.value(depth)})
		}
	}
	return d
}

func (m valueMaker) textDict(depth int) map[string]any {
	d := make(map[string]any)
	for range m.count() {
		d[m.text()] = m.value(depth)
	}
	return d
}

// carried is what a format makes of v, by docs/reference/values.md.
func carried(format string, v any) any {
	lists := format == "json" || format == "msgpack"
	switch v := v.(type) {
	case []any:
		return carriedAll(format, v)
	case python.Tuple:
		if lists {
			return carriedAll(format, v)
		}
		return python.Tuple(carriedAll(format, v))
	case python.Set:
		switch {
		case lists:
			return []any(v)
		case format == "serpent" && len(v) == 0:
			return python.Tuple{}
		}
		return v
	case python.FrozenSet:
		if format == "marshal" {
			return v
		}
		return carried(format, python.Set(v))
	case map[string]any:
		return carriedMap(format, v)
	case python.Dict:
		d := make(python.Dict, len(v))
		for i, p := range v {
			d[i] = python.Pair{Key: p.Key, Value: carried(format, p.Value)}
		}
		return d
	case python.ClassDict:
		return python.ClassDict{Class: v.Class, Attrs: carriedMap(format, v.Attrs)}
	case *python.Exception:
		e := *v
		e.Args, e.Attributes = carriedAll(format, v.Args), carriedMap(format, v.Attributes)
		return &e
	case python.ProxyState:
		v.Handshake = carried(format, v.Handshake)
		return v
	}
	return carriedScalar(format, v)
}

func carriedScalar(format string, v any) any {
	text := format == "serpent" || format == "json"
	switch v := v.(type) {
	case []byte:
		if format == "serpent" {
			return map[string]any{"data": base64.StdEncoding.EncodeToString(v), "encoding": "base64"}
		}
	case time.Time:
		if text {
			layout := "2006-01-02T15:04:05-07:00"
			if v.Nanosecond() > 0 {
				layout = "2006-01-02T15:04:05.000000-07:00"
			}
			return v.Format(layout)
		}
	case python.Date:
		if text {
			return fmt.Sprintf("%04d-%02d-%02d", v.Year, v.Month, v.Day)
		}
	}
	return v
}

func carriedAll(format string, items []any) []any {
	out := make([]any, len(items))
	for i, v := range items {
		out[i] = carried(format, v)
	}
	return out
}

func carriedMap(format string, m map[string]any) map[string]any {
	out := make(map[string]any, len(m))
	for k, v := range m {
		out[k] = carried(format, v)
	}
	return out
}
