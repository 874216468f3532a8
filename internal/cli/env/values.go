package env

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"strings"
	"unicode/utf8"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/parse"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/textfile"
)

// JSONValue parses s as JSON, or returns s if it is not JSON.
func JSONValue(s string) any { return ParseJSON(s, ExactNumber) }

// numberReader converts a JSON number, or returns false if it is out of range.
type numberReader func(json.Number) (any, bool)

// ParseJSON is [JSONValue] with another conversion of numbers.
func ParseJSON(s string, number numberReader) any {
	if !utf8.ValidString(s) { // the decoder would replace the bytes silently
		return s
	}
	text := textfile.Trim(s)
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber()
	var v any
	if err := d.Decode(&v); err != nil || d.InputOffset() != int64(len(text)) {
		return s
	}
	v, ok := readNumbers(v, number)
	if !ok {
		return s
	}
	return v
}

// readNumbers converts every json.Number in v.  It returns false if a conversion fails.
func readNumbers(v any, number numberReader) (_ any, ok bool) {
	switch v := v.(type) {
	case json.Number:
		return number(v)
	case []any:
		for i := range v {
			if v[i], ok = readNumbers(v[i], number); !ok {
				return nil, false
			}
		}
	case map[string]any:
		for key := range v {
			if v[key], ok = readNumbers(v[key], number); !ok {
				return nil, false
			}
		}
	}
	return v, true
}

// ExactNumber returns an int64, *big.Int or float64, as Python reads the number.  It returns false
// if the number overflows a float64.
func ExactNumber(n json.Number) (any, bool) {
	if i, err := n.Int64(); err == nil {
		return i, true
	}
	if i, ok := new(big.Int).SetString(n.String(), 10); ok {
		return i, true
	}
	f, err := n.Float64()
	return f, err == nil
}

// ParseURI parses a URI as people type it.  It rejects several locations, which Python programs
// could not use.
func ParseURI(s string) (python.URI, error) {
	ref, err := python.ParseReference(s)
	if err != nil {
		return python.URI{}, UsageError(BadReference(s, err), "give a URI such as PYRO:object@host:port")
	}
	if len(ref.Locations) > 1 {
		return python.URI{}, UsageError(fmt.Errorf("%s has several locations", s), `register one of them, or make a group with "pyro-cluster ns join"`)
	}
	return ref.URIs()[0], nil
}

// BadReference describes an invalid object reference, without the name of Pyro's exception class.
func BadReference(s string, err error) error {
	if e, ok := errors.AsType[*python.Exception](err); ok {
		err = errors.New(e.Text())
	}
	return fmt.Errorf("%q: %w", s, err)
}

// ParseSize reads bytes as 500MB, 10GiB or 0.
func ParseSize(s string) (int64, error) {
	n, err := parse.Size(s)
	if err != nil {
		return 0, fmt.Errorf("%q is no size: %w", s, err)
	}
	return n, nil
}
