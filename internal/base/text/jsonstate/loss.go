package jsonstate

import (
	"bytes"
	"encoding/json/jsontext"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// Loss is a field whose stored values a build would drop.
type Loss struct {
	// Path has the JSON keys of the fields that lead there, joined by dots.  It has no keys of maps and no indexes.
	// Characters other than letters, digits, "_" and "-" are percent-encoded.  The whole state is ".".
	Path  string
	Cause string
}

// IsWithin reports whether the lost field is the one with the given path, or lies inside it.
func (l Loss) IsWithin(path string) bool {
	return path == wholeState || l.Path == path || strings.HasPrefix(l.Path, path+".")
}

const wholeState = "."

// losses has the first cause for each path.
type losses map[string]string

func (ls *losses) add(keys []string, cause string) {
	if *ls == nil {
		*ls = losses{}
	}
	if path := pathOf(keys); (*ls)[path] == "" {
		(*ls)[path] = cause
	}
}

func (ls losses) sorted() (list []Loss) {
	for _, path := range slices.Sorted(maps.Keys(ls)) {
		list = append(list, Loss{path, ls[path]})
	}
	return list
}

func pathOf(keys []string) string {
	var path []byte
	for _, key := range keys {
		for _, r := range key {
			if unicode.IsLetter(r) || unicode.IsDigit(r) || r == '_' || r == '-' {
				path = append(path, string(r)...)
				continue
			}
			for _, c := range []byte(string(r)) {
				path = fmt.Appendf(path, "%%%02X", c)
			}
		}
		path = append(path, '.')
	}
	if len(path) <= 1 {
		return wholeState
	}
	return string(path[:len(path)-1])
}

// zeroTime is the JSON of a zero time.Time.
const zeroTime = "0001-01-01T00:00:00Z"

// zeroMark follows a field that has the zero value of its type, if its JSON does not show that.  A build that lacks
// the field does not know the type.
const zeroMark = '\t'

// obscureZero returns the JSON of a type's zero value if that needs a zeroMark, or else nil.
func (ls *layouts) obscureZero(l *layout) []byte {
	if l.form == formStruct { // Its fields have their own marks.
		return nil
	}
	defer func() { _ = recover() }() // A marshaler may panic for a zero value.
	e := encoder{layouts: ls, sharing: new(sharing)}
	if e.write(l, reflect.New(l.Type).Elem()) != nil || isZero(e.b, false) {
		return nil
	}
	return e.b
}

// isZero reports whether the value that was just read is zero.
func (d *decoder) isZero(raw []byte) bool {
	isMarked := !d.isPlain && bytes.HasPrefix(d.data[d.tokens.InputOffset():], []byte{zeroMark})
	return isMarked || isZero(raw, d.isPlain)
}

// isZero reports whether a stored value is zero or empty, or a struct of such values.  A map with entries is not,
// since its keys are data.  json.Marshal writes maps and structs alike, so no object with members of its is zero.
func isZero(raw []byte, isPlain bool) bool {
	switch raw[0] {
	case 'n', 'f':
		return true
	case '"':
		return string(raw) == `""` || string(raw) == `"`+zeroTime+`"`
	case '[', '{':
		isEmpty := len(bytes.Trim(raw[1:len(raw)-1], whiteSpace)) == 0
		isStruct := !isPlain && bytes.HasPrefix(raw, []byte(`{"`))
		return isEmpty || isStruct && hasOnlyZeros(raw)
	}
	return isZeroNumber(string(raw))
}

func isZeroNumber(text string) bool {
	f, err := strconv.ParseFloat(text, 64)
	return err == nil && f == 0
}

func hasOnlyZeros(object jsontext.Value) bool {
	d := newDecoder(nil, object)
	for d.skipToken(); d.more(); {
		d.next() // the key
		if !d.isZero(d.next()) {
			return false
		}
	}
	return true
}
