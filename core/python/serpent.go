package python

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"math"
	"math/big"
	"slices"
	"strconv"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/pyro-cluster/pyro-cluster/core/internal/limits"
)

// Serpent is https://github.com/irmen/Serpent: the text of a Python literal.  It writes what
// serpent 1.43 writes, and reads what Python's ast.literal_eval reads, except that line breaks are
// blanks everywhere, that a tuple needs its parentheses, and that \N{...} is refused.
type Serpent struct{ Options }

// serpentHeader begins every message.
const serpentHeader = "# serpent utf-8 python3.2\n"

func (Serpent) ID() uint8    { return 1 }
func (Serpent) Name() string { return "serpent" }

func (s Serpent) AppendRequest(dst []byte, r Request) ([]byte, error) {
	return serpentFormat.appendRequest(dst, r, "serpent", s.Options)
}

func (s Serpent) AppendValue(dst []byte, v any) ([]byte, error) {
	return serpentFormat.appendValue(dst, v, "serpent", s.Options)
}

func (s Serpent) ParseRequest(data []byte) (Request, error) {
	v, err := parseSerpent(data, s.Ordered)
	return requestOf("serpent", v, err)
}

func (s Serpent) ParseValue(data []byte) (any, error) { return parseSerpent(data, s.Ordered) }

var serpentFormat = format{
	header: serpentHeader,
	none:   "None", yes: "True", no: "False", ellipsis: "...", sets: true,
	comma: ",", colon: ":",
	request: [5]string{"(", ",", ",", ",", ")"}, args: aTuple, batch: aList, // matches Pyro5's output
	parts: serpentParts{},
}

type serpentParts struct{}

func (serpentParts) int(w *writer, n int64)       { w.buf = strconv.AppendInt(w.buf, n, 10) }
func (serpentParts) bigInt(w *writer, n *big.Int) { w.decimal(n) }
func (serpentParts) time(w *writer, t time.Time)  { w.iso(isoTime(t)) }
func (serpentParts) date(w *writer, d Date)       { w.iso(isoDate(d)) }

func (serpentParts) float(w *writer, f float64) {
	switch {
	case math.IsNaN(f): // Python has no literal for NaN
		w.nest(2)
		w.raw("{'__class__':'float','value':'nan'}")
	case math.IsInf(f, 1):
		w.raw("1e30000")
	case math.IsInf(f, -1):
		w.raw("-1e30000")
	default:
		w.buf = appendFloat(w.buf, f)
	}
}

func (p serpentParts) complex(w *writer, c complex128) {
	w.nest(2)
	if math.IsNaN(real(c)) || math.IsNaN(imag(c)) {
		w.dict(Dict{{classKey, "complex"}, {"real", real(c)}, {"imag", imag(c)}})
		return
	}
	w.raw("(")
	p.float(w, real(c))
	if !math.Signbit(imag(c)) {
		w.raw("+")
	}
	p.float(w, imag(c))
	w.raw("j)")
}

// bytes writes b as serpent's base64 dict.  It writes a bytes literal instead if BytesRepr is set,
// or inside a key or a set, where a dict is not allowed.
func (serpentParts) bytes(w *writer, b []byte) {
	if w.BytesRepr || w.hashed > 0 {
		w.buf = appendByteLiteral(w.buf, b)
		return
	}
	w.nest(2)
	w.raw("{'data': '")
	w.buf = base64.StdEncoding.AppendEncode(w.buf, b)
	w.raw("', 'encoding': 'base64'}")
}

func appendByteLiteral(dst, b []byte) []byte {
	dst = append(dst, "b'"...)
	for _, c := range b {
		if c < ' ' || c > '~' || c == '\'' || c == '\\' {
			dst = fmt.Appendf(dst, `\x%02x`, c)
		} else {
			dst = append(dst, c)
		}
	}
	return append(dst, '\'')
}

// text writes a str as Python's repr does.
func (serpentParts) text(w *writer, s string) {
	quote, plain := byte('\''), true
	for i := range len(s) {
		switch c := s[i]; {
		case c == '\'':
			quote = '"'
		case c == '"', c == '\\', c < ' ', c > '~':
			plain = false
		}
	}
	if plain {
		w.buf = append(append(append(w.buf, quote), s...), quote)
		return
	}
	if !validText(s) {
		w.fail(limits.ErrNotUTF8)
		return
	}
	if quote == '"' && hasByte(s, '"') {
		quote = '\''
	}
	w.buf = append(w.buf, quote)
	for len(s) > 0 {
		r, n := utf8.DecodeRuneInString(s)
		if r == utf8.RuneError && n == 1 { // after validText, this can only be a lone surrogate
			r, n = rune(s[1]&0x3f)<<6|rune(s[2]&0x3f)|0xd000, 3
		}
		w.buf = appendSerpentChar(w.buf, r, quote)
		s = s[n:]
	}
	w.buf = append(w.buf, quote)
}

func hasByte(s string, c byte) bool {
	for i := range len(s) {
		if s[i] == c {
			return true
		}
	}
	return false
}

func appendSerpentChar(dst []byte, r rune, quote byte) []byte {
	switch {
	case r == rune(quote), r == '\\':
		return append(dst, '\\', byte(r))
	case r == '\n':
		return append(dst, `\n`...)
	case r == '\r':
		return append(dst, `\r`...)
	case r == '\t':
		return append(dst, `\t`...)
	case unicode.IsPrint(r):
		return utf8.AppendRune(dst, r)
	case r < 0x100:
		return fmt.Appendf(dst, `\x%02x`, r)
	case r < 0x10000:
		return fmt.Appendf(dst, `\u%04x`, r)
	}
	return fmt.Appendf(dst, `\U%08x`, r)
}

// key notes that the writer is inside a key or a set, where bytes cannot be a base64 dict.
func (serpentParts) key(w *writer, k any) {
	w.hashed++
	w.value(k)
	w.hashed--
}

func (serpentParts) open(w *writer, c container, n int) {
	isSet := c == aSet || c == aFrozenSet
	switch {
	case isSet && w.hashed > 0:
		w.fail(errors.New("serpent cannot express frozenset as the key of a dict or in a set"))
	case c == aList:
		w.raw("[")
	case c == aTuple, isSet && n == 0: // Python has no literal for an empty set
		w.raw("(")
	default:
		w.raw("{")
	}
}

func (serpentParts) end(w *writer, c container, n, start int) {
	switch {
	case c == aList:
		w.raw("]")
	case c == aTuple && n == 1:
		w.raw(",)")
	case c == aTuple, c != aDict && n == 0:
		w.raw(")")
	default:
		w.raw("}")
	}
	if c == aTuple && looksComplex(w.buf[start+1:]) {
		w.buf = slices.Insert(w.buf, start+1, '\n')
	}
}

// looksComplex reports whether serpent for Java and .NET would mistake a tuple for a complex number.
// It does if a j precedes the first closing parenthesis on the same line, even inside a string
// (Parser.java, parseCompound).  rest is the tuple without its opening parenthesis.
func looksComplex(rest []byte) bool {
	n := bytes.IndexByte(rest, ')')
	for n > 0 && rest[n-1] == ' ' {
		n--
	}
	return n > 0 && rest[n-1] == 'j' && bytes.IndexByte(rest[:n], '\n') < 0
}
