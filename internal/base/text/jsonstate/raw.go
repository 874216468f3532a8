package jsonstate

import (
	"bytes"
	"encoding/json/jsontext"
	"reflect"
)

// rawTag begins a jsontext.Value that is written as a string, because it would not be read back as it is.
const rawTag = `{"` + typeTag + `raw":`

// appendRaw appends the exact bytes of a jsontext.Value, which lies at the given depth.
func appendRaw(b []byte, raw jsontext.Value, depth int) []byte {
	if raw == nil {
		return append(b, "null"...)
	}
	mayBeDeep := depth+bytes.Count(raw, []byte("["))+bytes.Count(raw, []byte("{")) > maxDepth
	isAmbiguous := string(raw) == "null" || bytes.Contains(raw, []byte(`{"`+typeTag)) || bytes.Contains(raw, []byte(zoneStart))
	if mayBeDeep || isAmbiguous || len(bytes.Trim(raw, whiteSpace)) < len(raw) || !raw.IsValid() {
		return append(appendString(append(b, rawTag...), string(raw)), '}')
	}
	return append(b, raw...)
}

// parseRaw returns the content of a stored jsontext.Value in a new slice.
func parseRaw(stored []byte, isPlain bool) []byte {
	if quoted, ok := bytes.CutPrefix(stored, []byte(rawTag)); ok && !isPlain {
		if text := newDecoder(nil, quoted).next(); text[0] == '"' {
			stored = unquote(text)
		}
	}
	return append([]byte{}, stored...)
}

// isAtFormerRaw reports whether the next value is a tagged jsontext.Value, although the field has another type.  The output
// of a type's own marshaler may only look like one.
func (d *decoder) isAtFormerRaw(l *layout) bool {
	return l.form != formRaw && l.form != formOwn && l.form != formPointer && !d.isPlain && bytes.HasPrefix(d.rest(), []byte(rawTag))
}

// readFormerRaw reads the content of a stored jsontext.Value into a field that has another type now.
func (d *decoder) readFormerRaw(l *layout, v reflect.Value) bool {
	content := parseRaw(d.next(), false)
	if len(content) == 0 {
		v.SetZero()
		return true
	}
	inner := newDecoder(d.layouts, content)
	inner.isPlain, inner.searchesOwn, inner.path, inner.losses = true, d.searchesOwn, d.path, d.losses
	fits := inner.read(l, v)
	d.losses, d.isIncomplete = inner.losses, d.isIncomplete || inner.isIncomplete
	if inner.end() != nil {
		d.losses.add(d.path, "a stored json.RawMessage is not JSON")
	}
	return fits
}
