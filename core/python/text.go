package python

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/pyro-cluster/pyro-cluster/core/internal/limits"
)

// This file has what the text formats, serpent and json, have in common.

// textReader is the state of reading a text from left to right.
type textReader struct {
	data  []byte
	pos   int
	count int       // values read so far
	list  []any     // stack of the items of all unfinished lists
	items dictStack // stack of the items of all unfinished dicts
	text  []byte    // the string that is being read, if it has escapes

	ordered bool // see Options
}

var textReaders = sync.Pool{New: func() any { return new(textReader) }}

func newTextReader(data []byte, ordered bool) *textReader {
	r := textReaders.Get().(*textReader)
	r.data, r.pos, r.count, r.ordered = data, 0, 0, ordered
	return r
}

func (r *textReader) free() {
	if len(r.data) > limits.PooledBytes {
		return
	}
	clear(r.list)
	clear(r.items)
	r.data, r.list, r.items, r.text = nil, r.list[:0], r.items[:0], r.text[:0]
	textReaders.Put(r)
}

// at returns the byte at pos+i.  Beyond the end it returns 0, which no valid text contains.
func (r *textReader) at(i int) byte {
	if r.pos+i < len(r.data) {
		return r.data[r.pos+i]
	}
	return 0
}

// accept skips c if that is next.
func (r *textReader) accept(c byte) bool {
	if r.at(0) != c || r.pos == len(r.data) {
		return false
	}
	r.pos++
	return true
}

// one counts one more value, and fails beyond limits.Values.
func (r *textReader) one() error {
	r.count++
	if r.count > limits.Values {
		return limits.ErrTooMany
	}
	return nil
}

// takeList pops r.list[start:], and returns a copy of it.
func (r *textReader) takeList(start int) []any {
	items := make([]any, len(r.list)-start)
	copy(items, r.list[start:])
	clear(r.list[start:])
	r.list = r.list[:start]
	return items
}

// checkText returns an error unless data is valid UTF-8.
func checkText(data []byte) error {
	if !utf8.Valid(data) {
		return limits.ErrNotUTF8
	}
	return nil
}

// onlyASCII reports whether s has only ASCII characters.
func onlyASCII(s string) bool {
	for i := range len(s) {
		if s[i] >= utf8.RuneSelf {
			return false
		}
	}
	return true
}

// excerpt quotes the beginning of b for an error text.
func excerpt(b []byte) string { return strconv.Quote(string(b[:min(len(b), 40)])) }

// unexpected returns the error for an unexpected character, or end of input, at r.pos.
func (r *textReader) unexpected() error {
	if r.pos >= len(r.data) {
		return limits.ErrTruncated
	}
	c, _ := utf8.DecodeRune(r.data[r.pos:])
	return fmt.Errorf("unexpected %q", c)
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }

// atExponent reports whether the exponent of a number comes next.
func (r *textReader) atExponent() bool {
	sign := r.at(1)
	return r.at(0)|0x20 == 'e' && (isDigit(sign) || ((sign == '+' || sign == '-') && isDigit(r.at(2))))
}

// hex consumes n hexadecimal digits, and returns their value.
func (r *textReader) hex(n int) (rune, error) {
	if len(r.data)-r.pos < n {
		return 0, limits.ErrTruncated
	}
	v, err := strconv.ParseUint(string(r.data[r.pos:r.pos+n]), 16, 32)
	if err != nil {
		return 0, fmt.Errorf("escape with %q, want %d hexadecimal digits", r.data[r.pos:r.pos+n], n)
	}
	r.pos += n
	return rune(v), nil
}

// parseFloat parses a float literal.  As in Python, a value that is too large becomes an infinity.
func parseFloat(text []byte) (float64, error) {
	f, err := strconv.ParseFloat(string(text), 64)
	if err != nil && !errors.Is(err, strconv.ErrRange) {
		return 0, fmt.Errorf("%s is no number", excerpt(text))
	}
	return f, nil
}

// appendFloat appends a finite f as Python's repr does: the shortest text that is read as f, which
// always looks like a float.
func appendFloat(dst []byte, f float64) []byte {
	abs := math.Abs(f)
	if abs != 0 && (abs < 1e-4 || abs >= 1e16) {
		return strconv.AppendFloat(dst, f, 'e', -1, 64)
	}
	dst = strconv.AppendFloat(dst, f, 'f', -1, 64)
	if f == math.Trunc(f) {
		dst = append(dst, '.', '0')
	}
	return dst
}

// isoTime is datetime.isoformat of a time with a zone.
func isoTime(t time.Time) (string, error) {
	if y := t.Year(); y < 1 || y > 9999 {
		return "", fmt.Errorf("time %v is not in the years 1 to 9999", t)
	}
	t = wholeMinutes(t)
	if t.Nanosecond()/1000 == 0 {
		return t.Format("2006-01-02T15:04:05-07:00"), nil
	}
	return t.Format("2006-01-02T15:04:05.000000-07:00"), nil
}

// wholeMinutes returns t in UTC if its zone offset has seconds, which the text formats cannot
// express.  Otherwise it returns t unchanged.
func wholeMinutes(t time.Time) time.Time {
	if _, offset := t.Zone(); offset%60 != 0 {
		return t.UTC()
	}
	return t
}

func isoDate(d Date) (string, error) {
	if err := checkDate(d); err != nil {
		return "", err
	}
	return fmt.Sprintf("%04d-%02d-%02d", d.Year, d.Month, d.Day), nil
}
