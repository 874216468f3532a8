package jsonstate

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// IsSnapshot reports whether this package has written data.
func IsSnapshot(data []byte) bool {
	return bytes.HasPrefix(data, []byte(marker)) && jsontext.Value(data).IsValid(jsontext.AllowInvalidUTF8(true), jsontext.AllowDuplicateNames(true))
}

// Plain converts a snapshot for json.Unmarshal.  It removes the types of values in an any, and the names of zones.  It
// needs no Go type, so the result also has the fields that a build has given up.  It fails for values that
// json.Unmarshal would silently replace.
func Plain(snapshot []byte) ([]byte, error) {
	d := newDecoder(nil, snapshot)
	plain := d.appendPlain(nil)
	if err := d.end(); err != nil {
		return nil, err
	}
	if !jsontext.Value(plain).IsValid(jsontext.AllowDuplicateNames(true)) {
		return nil, errors.New("it has a string that is not UTF-8")
	}
	return plain, nil
}

var (
	zonedTime = regexp.MustCompile(`^("[-+:.0-9TZ]+)` + regexp.QuoteMeta(zoneStart))
	notFinite = regexp.MustCompile(`"(NaN|[-+]Inf)"`)
)

func (d *decoder) appendPlain(b []byte) []byte {
	kind := d.tokens.PeekKind()
	switch {
	case kind == '{' && bytes.HasPrefix(d.rest(), []byte(rawTag)):
		if raw := parseRaw(d.next(), false); len(raw) > 0 {
			if !jsontext.Value(raw).IsValid(jsontext.AllowDuplicateNames(true)) {
				d.note(errors.New("it has a json.RawMessage that is not JSON"))
			}
			return append(b, raw...)
		}
		return append(b, "null"...)
	case kind == '{' && bytes.HasPrefix(d.rest(), []byte(`{"`+typeTag)):
		return d.appendUntagged(b)
	case kind != '{' && kind != '[':
		raw := d.next()
		if match := zonedTime.FindSubmatch(raw); match != nil {
			return append(append(b, match[1]...), '"')
		}
		return append(b, raw...)
	}
	b = append(b, byte(kind))
	start := len(b)
	for d.skipToken(); d.more(); {
		if len(b) > start {
			b = append(b, ',')
		}
		if kind == '{' {
			b = append(append(b, d.next()...), ':')
		}
		b = d.appendPlain(b)
	}
	if kind == '{' {
		return append(b, '}')
	}
	return append(b, ']')
}

// appendUntagged appends the value in {"go:TYPE":VALUE}.
func (d *decoder) appendUntagged(b []byte) []byte {
	start := len(b)
	for d.skipToken(); d.more(); {
		name := strings.TrimPrefix(string(unquote(d.next())), typeTag)
		b = d.appendPlain(b)
		if typeNamed(name) == nil || strings.Contains(name, "complex") || strings.Contains(name, "float") && notFinite.Match(b[start:]) {
			d.note(fmt.Errorf("an any holds a %s that plain JSON cannot express", name))
		}
	}
	return b
}
