package python

import (
	"bytes"
	"fmt"
	"math"
	"math/big"
	"strconv"
	"time"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/pyro-cluster/pyro-cluster/core/internal/limits"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/jsonext"
)

// JSON is JSON as Python's json module reads and writes it: with NaN, Infinity and -Infinity, and
// with integers of any size that are not floats.  That is why it is not encoding/json.
type JSON struct{ Options }

func (JSON) ID() uint8    { return 3 }
func (JSON) Name() string { return "json" }

func (s JSON) AppendRequest(dst []byte, r Request) ([]byte, error) {
	return jsonFormat.appendRequest(dst, r, "json", s.Options)
}

func (s JSON) AppendValue(dst []byte, v any) ([]byte, error) {
	return jsonFormat.appendValue(dst, v, "json", s.Options)
}

func (s JSON) ParseRequest(data []byte) (Request, error) {
	v, err := parseJSON(data, s.Ordered)
	if err != nil {
		return Request{}, err
	}
	m, ok := TextItems(v)
	if !ok {
		return Request{}, fmt.Errorf("core: json: %w", limits.ErrNoRequest)
	}
	return newRequest("json", m["object"], m["method"], m["params"], m["kwargs"])
}

func (s JSON) ParseValue(data []byte) (any, error) { return parseJSON(data, s.Ordered) }

var jsonFormat = format{
	none: "null", yes: "true", no: "false", lacks: "json has no type for",
	comma: ", ", colon: ": ",
	request: [5]string{`{"object": `, `, "method": `, `, "params": `, `, "kwargs": `, "}"},
	parts:   jsonParts{},
	own:     writeVerbatim,
}

func writeVerbatim(w *writer, v any) bool {
	number, ok := v.(jsonext.Number)
	if ok {
		w.raw(string(number))
	}
	return ok
}

type jsonParts struct{}

func (jsonParts) int(w *writer, n int64)          { w.buf = strconv.AppendInt(w.buf, n, 10) }
func (jsonParts) bigInt(w *writer, n *big.Int)    { w.decimal(n) }
func (jsonParts) complex(w *writer, c complex128) { w.lack(c) }
func (jsonParts) bytes(w *writer, b []byte)       { w.lack(b) }
func (jsonParts) time(w *writer, t time.Time)     { w.iso(isoTime(t)) }
func (jsonParts) date(w *writer, d Date)          { w.iso(isoDate(d)) }

func (jsonParts) float(w *writer, f float64) {
	switch {
	case math.IsNaN(f):
		w.raw("NaN")
	case math.IsInf(f, 1):
		w.raw("Infinity")
	case math.IsInf(f, -1):
		w.raw("-Infinity")
	default:
		w.buf = appendFloat(w.buf, f)
	}
}

func (jsonParts) text(w *writer, s string) {
	plain := true
	for i := range len(s) {
		if c := s[i]; c < ' ' || c == '"' || c == '\\' || c >= utf8.RuneSelf {
			plain = false
			break
		}
	}
	if plain {
		w.buf = append(append(append(w.buf, '"'), s...), '"')
		return
	}
	if !utf8.ValidString(s) {
		w.fail(limits.ErrNotUTF8)
		return
	}
	w.buf = append(w.buf, '"')
	start := 0
	for i := range len(s) {
		if c := s[i]; c < ' ' || c == '"' || c == '\\' {
			w.buf = appendJSONEscape(append(w.buf, s[start:i]...), c)
			start = i + 1
		}
	}
	w.raw(s[start:])
	w.buf = append(w.buf, '"')
}

func appendJSONEscape(dst []byte, c byte) []byte {
	const letters = "btnvfr" // escapes for bytes 8 to 13; JSON has none for 11
	switch {
	case c == '"', c == '\\':
		return append(dst, '\\', c)
	case c >= 8 && c <= 13 && c != 11:
		return append(dst, '\\', letters[c-8])
	}
	return fmt.Appendf(dst, `\u%04x`, c)
}

// key writes the key of a dict as text, as Python does.
func (jsonParts) key(w *writer, k any) {
	switch k.(type) {
	case string:
		w.value(k)
	case nil, bool, int64, float64, *big.Int:
		w.raw(`"`)
		w.value(k)
		w.raw(`"`)
	default:
		w.fail(fmt.Errorf("json cannot express %s as the key of a dict", TypeName(k)))
	}
}

func (jsonParts) open(w *writer, c container, _ int) {
	if c == aDict {
		w.raw("{")
	} else {
		w.raw("[")
	}
}

func (jsonParts) end(w *writer, c container, _, _ int) {
	if c == aDict {
		w.raw("}")
	} else {
		w.raw("]")
	}
}

type jsonReader struct {
	*textReader
	keepsDigits bool // see jsonext.ParseJSON
}

func init() {
	jsonext.ParseJSON = func(data []byte) (any, error) { return readJSON(data, true, true) }
}

func parseJSON(data []byte, ordered bool) (any, error) { return readJSON(data, ordered, false) }

func readJSON(data []byte, ordered, keepsDigits bool) (any, error) {
	if err := checkText(data); err != nil {
		return nil, fmt.Errorf("core: json: %w", err)
	}
	r := jsonReader{newTextReader(data, ordered), keepsDigits}
	defer r.free()
	v, err := r.value(0)
	if err == nil {
		r.blanks()
		if r.pos != len(data) {
			err = limits.ErrTrailing
		}
	}
	if err != nil {
		return nil, fmt.Errorf("core: json: offset %d: %w", r.pos, err)
	}
	return v, nil
}

func (r jsonReader) blanks() {
	for c := r.at(0); c == ' ' || c == '\n' || c == '\t' || c == '\r'; c = r.at(0) {
		r.pos++
	}
}

var jsonWords = []struct {
	word  string
	value any
}{
	{"null", nil}, {"true", true}, {"false", false},
	{"NaN", math.NaN()}, {"Infinity", math.Inf(1)}, {"-Infinity", math.Inf(-1)},
}

func (r jsonReader) value(depth int) (any, error) {
	if err := r.one(); err != nil {
		return nil, err
	}
	r.blanks()
	c := r.at(0)
	switch {
	case c == '"':
		return r.string()
	case c == '[':
		return r.array(depth)
	case c == '{':
		return r.object(depth)
	case isDigit(c), c == '-' && isDigit(r.at(1)):
		return r.number()
	}
	for _, w := range jsonWords {
		if bytes.HasPrefix(r.data[r.pos:], []byte(w.word)) {
			r.pos += len(w.word)
			return w.value, nil
		}
	}
	return nil, r.unexpected()
}

func (r jsonReader) array(depth int) (any, error) {
	if depth == limits.Depth {
		return nil, limits.ErrTooDeep
	}
	r.pos++
	r.blanks()
	if r.accept(']') {
		return emptyList, nil
	}
	start := len(r.list)
	for {
		v, err := r.value(depth + 1)
		if err != nil {
			return nil, err
		}
		r.list = append(r.list, v)
		r.blanks()
		if r.accept(']') {
			return r.takeList(start), nil
		}
		if !r.accept(',') {
			return nil, r.unexpected()
		}
	}
}

func (r jsonReader) object(depth int) (any, error) {
	if depth == limits.Depth {
		return nil, limits.ErrTooDeep
	}
	r.pos++
	r.blanks()
	if r.accept('}') {
		return map[string]any{}, nil
	}
	start := len(r.items)
	for {
		if err := r.item(depth); err != nil {
			return nil, err
		}
		r.blanks()
		if r.accept('}') {
			return r.items.take(start, r.ordered)
		}
		if !r.accept(',') {
			return nil, r.unexpected()
		}
	}
}

func (r jsonReader) item(depth int) error {
	r.blanks()
	if r.at(0) != '"' {
		return r.unexpected()
	}
	name, err := r.string()
	if err != nil {
		return err
	}
	r.blanks()
	if !r.accept(':') {
		return r.unexpected()
	}
	v, err := r.value(depth + 1)
	r.items.pushNamed(name, v)
	return err
}

func (r jsonReader) number() (any, error) {
	start := r.pos
	r.accept('-')
	if !r.accept('0') {
		r.digits()
	}
	float := false
	if r.at(0) == '.' && isDigit(r.at(1)) {
		float = true
		r.pos++
		r.digits()
	}
	if r.atExponent() {
		float = true
		r.pos += 2
		r.digits()
	}
	text := r.data[start:r.pos]
	if !float {
		return parseInt(text)
	}
	number, err := parseFloat(text)
	if err != nil || !r.keepsDigits {
		return number, err
	}
	if math.IsInf(number, 0) || !bytes.Equal(appendFloat(nil, number), text) {
		return jsonext.Number(text), nil
	}
	return number, nil
}

func (r jsonReader) digits() {
	for isDigit(r.at(0)) {
		r.pos++
	}
}

func (r jsonReader) string() (string, error) {
	r.pos++
	r.text = r.text[:0]
	for start := r.pos; r.pos < len(r.data); {
		switch c := r.data[r.pos]; {
		case c == '"':
			s := r.data[start:r.pos]
			r.pos++
			if len(r.text) == 0 {
				return string(s), nil
			}
			return string(append(r.text, s...)), nil
		case c == '\\':
			r.text = append(r.text, r.data[start:r.pos]...)
			r.pos++
			if err := r.unescape(); err != nil {
				return "", err
			}
			start = r.pos
		case c < ' ':
			return "", r.unexpected()
		default:
			r.pos++
		}
	}
	return "", limits.ErrTruncated
}

// unescape reads what follows a backslash.
func (r jsonReader) unescape() error {
	const escapes, values = `"\/bfnrt`, "\"\\/\b\f\n\r\t"
	c := r.at(0)
	if i := bytes.IndexByte([]byte(escapes), c); i >= 0 && c != 0 {
		r.text = append(r.text, values[i])
		r.pos++
		return nil
	}
	if c != 'u' {
		return r.unexpected()
	}
	r.pos++
	v, err := r.hex(4)
	if err != nil {
		return err
	}
	if utf16.IsSurrogate(v) {
		if r.at(0) != '\\' || r.at(1) != 'u' {
			return errSurrogate
		}
		r.pos += 2
		low, err := r.hex(4)
		if err != nil {
			return err
		}
		v = utf16.DecodeRune(v, low)
		if v == utf8.RuneError {
			return errSurrogate
		}
	}
	r.text = utf8.AppendRune(r.text, v)
	return nil
}
