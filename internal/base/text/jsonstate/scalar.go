package jsonstate

import (
	"bytes"
	"encoding/base64"
	"encoding/json/jsontext"
	"fmt"
	"math"
	"reflect"
	"strconv"
	"strings"
	"time"
	"unicode/utf16"
	"unicode/utf8"
)

func appendScalar(b []byte, v reflect.Value) []byte {
	switch {
	case v.Kind() == reflect.String:
		return appendString(b, v.String())
	case v.CanInt():
		return strconv.AppendInt(b, v.Int(), 10)
	case v.CanUint():
		return strconv.AppendUint(b, v.Uint(), 10)
	case v.CanFloat():
		return appendFloat(b, v.Float(), v.Type().Bits())
	case v.CanComplex():
		return appendString(b, strconv.FormatComplex(v.Complex(), 'g', -1, v.Type().Bits()))
	}
	return strconv.AppendBool(b, v.Bool())
}

// parseScalar sets v, unless that would change the value.
func parseScalar(raw []byte, v reflect.Value) error {
	isString := len(raw) >= 2 && raw[0] == '"'
	switch {
	case v.Kind() == reflect.String && isString:
		v.SetString(string(unquote(raw)))
		return nil
	case v.CanInt():
		n, err := strconv.ParseInt(string(raw), 10, v.Type().Bits())
		return setUnless(err, v.SetInt, n)
	case v.CanUint():
		n, err := strconv.ParseUint(string(raw), 10, v.Type().Bits())
		return setUnless(err, v.SetUint, n)
	case v.CanFloat():
		f, err := parseFloat(string(raw), v.Type().Bits())
		return setUnless(err, v.SetFloat, f)
	case v.CanComplex() && isString:
		c, err := strconv.ParseComplex(string(unquote(raw)), v.Type().Bits())
		return setUnless(err, v.SetComplex, c)
	case v.Kind() == reflect.Bool && (string(raw) == "true" || string(raw) == "false"):
		v.SetBool(raw[0] == 't')
		return nil
	}
	return errMismatch
}

func setUnless[T any](err error, set func(T), value T) error {
	if err == nil {
		set(value)
	}
	return err
}

func isFinite(f float64) bool { return !math.IsNaN(f) && !math.IsInf(f, 0) }

func appendFloat(b []byte, f float64, bits int) []byte {
	if isFinite(f) {
		return jsontext.AppendFloat(b, f, bits)
	}
	return appendString(b, strconv.FormatFloat(f, 'g', -1, bits))
}

// parseFloat fails if the number was stored with more precision than the given size has.
func parseFloat(text string, bits int) (float64, error) {
	if text == `"NaN"` || text == `"+Inf"` || text == `"-Inf"` {
		return strconv.ParseFloat(strings.Trim(text, `"`), bits)
	}
	const exactDigits = 15
	f, err := strconv.ParseFloat(text, bits)
	if err != nil {
		return 0, err
	}
	if bits == 32 {
		stored, _ := strconv.ParseFloat(text, 64)
		if again, _ := strconv.ParseFloat(strconv.FormatFloat(f, 'g', -1, bits), 64); again != stored && f != stored {
			return 0, errMismatch
		}
	} else if len(text) > exactDigits && isInteger(text) && strconv.FormatFloat(f, 'f', -1, bits) != text {
		return 0, errMismatch
	}
	return f, nil
}

func isInteger(number string) bool { return !strings.ContainsAny(number, ".eE") }

// escapedBytes is the surrogate to which a byte is added that is invalid in UTF-8.
const escapedBytes = 0xdc00

func appendString(b []byte, s string) []byte {
	b = append(b, '"')
	done := 0
	for i := 0; i < len(s); {
		c := s[i]
		if c >= ' ' && c < utf8.RuneSelf && c != '"' && c != '\\' {
			i++
			continue
		}
		if _, size := utf8.DecodeRuneInString(s[i:]); size > 1 {
			i += size
			continue
		}
		b = append(b, s[done:i]...)
		i++
		done = i
		if short := strings.IndexByte(unescaped, c); short >= 0 {
			b = append(b, '\\', escapes[short])
		} else if c < ' ' {
			b = fmt.Appendf(b, `\u%04x`, c)
		} else {
			b = fmt.Appendf(b, `\u%04x`, escapedBytes+int(c))
		}
	}
	return append(append(b, s[done:]...), '"')
}

// The characters that have short escapes, and the letters of those.
const unescaped, escapes = "\"\\/\b\f\n\r\t", `"\/bfnrt`

// unquote returns the content of a JSON string.  The result may be a part of raw.
func unquote(raw []byte) []byte {
	rest := raw[1 : len(raw)-1]
	if bytes.IndexByte(rest, '\\') < 0 {
		return rest
	}
	text := make([]byte, 0, len(rest))
	for {
		before, after, _ := bytes.Cut(rest, []byte{'\\'})
		text = append(text, before...)
		if len(after) == 0 {
			return text
		}
		if short := strings.IndexByte(escapes, after[0]); short >= 0 {
			text, rest = append(text, unescaped[short]), after[1:]
			continue
		}
		var r rune
		r, rest = cutCodeUnit(rest[len(before):])
		second, afterPair := cutCodeUnit(rest)
		if pair := utf16.DecodeRune(r, second); pair != utf8.RuneError {
			r, rest = pair, afterPair
		}
		if r >= escapedBytes+utf8.RuneSelf && r <= escapedBytes+0xff {
			text = append(text, byte(r-escapedBytes))
		} else {
			text = utf8.AppendRune(text, r)
		}
	}
}

// cutCodeUnit reads an escape such as \u00e9.
func cutCodeUnit(b []byte) (unit rune, rest []byte) {
	if len(b) < 6 || b[0] != '\\' || b[1] != 'u' {
		return utf8.RuneError, nil
	}
	n, _ := strconv.ParseUint(string(b[2:6]), 16, 16)
	return rune(n), b[6:]
}

func appendBytes(b, data []byte) []byte {
	return append(base64.StdEncoding.AppendEncode(append(b, '"'), data), '"')
}

func parseBytes(text []byte, v reflect.Value) error {
	data, err := base64.StdEncoding.AppendDecode([]byte{}, text)
	return setUnless(err, v.SetBytes, data)
}

// withOffsetSeconds is for the zones of the nineteenth century and before, whose offsets RFC 3339 would round.
const withOffsetSeconds = time.RFC3339Nano + ":00"

// zoneStart is the bracket before the name of a zone.  No other string has it as an escape.
const zoneStart = `\u005b`

func appendTime(b []byte, v reflect.Value) ([]byte, error) {
	t, _ := reflect.TypeAssert[time.Time](v)
	_, offset := t.Zone()
	const day = 24 * 60 * 60
	if year := t.Year(); year < 0 || year > 9999 || offset <= -day || offset >= day {
		return b, fmt.Errorf("the time %v is outside the range of RFC 3339", t)
	}
	format := time.RFC3339Nano
	if offset%60 != 0 {
		format = withOffsetSeconds
	}
	if zone := t.Location().String(); zone != "" && zone != "UTC" && t.Location() != time.Local {
		b = append(t.AppendFormat(append(b, '"'), format), zoneStart...)
		return append(b, appendString(nil, zone+"]")[1:]...), nil
	}
	return append(t.AppendFormat(append(b, '"'), format), '"'), nil
}

func (d *decoder) parseTime(text string, v reflect.Value) error {
	stamp, zone, hasZone := strings.Cut(text, "[")
	t, err := time.Parse(time.RFC3339Nano, stamp)
	if err != nil {
		t, err = time.Parse(withOffsetSeconds, stamp)
	}
	if err != nil {
		return err
	}
	if hasZone {
		t = d.inZone(t, strings.TrimSuffix(zone, "]"))
	}
	*v.Addr().Interface().(*time.Time) = t
	return nil
}

// inZone returns t in the named zone.  If this machine lacks the zone, or knows another offset, the zone is fixed.
func (d *decoder) inZone(t time.Time, name string) time.Time {
	zone, isKnown := d.zones[name]
	if !isKnown {
		zone, _ = time.LoadLocation(name)
		if d.zones == nil {
			d.zones = map[string]*time.Location{}
		}
		d.zones[name] = zone
	}
	_, offset := t.Zone()
	if zone != nil {
		if _, there := t.In(zone).Zone(); there == offset {
			return t.In(zone)
		}
	}
	return t.In(time.FixedZone(name, offset))
}
