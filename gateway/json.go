package gateway

import (
	"bytes"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/jsonext"
)

// fromJSON reads JSON as Python does, and keeps the order of objects.
func fromJSON(text []byte) (any, error) { return python.InOrder(python.JSON{}).ParseValue(text) }

// argumentsFromJSON is fromJSON for values that go on to a server.  Their floats keep the client's
// digits, since a typed Python method may take one as a Decimal.
func argumentsFromJSON(text []byte) (any, error) { return jsonext.ParseJSON(text) }

// toJSON writes JSON as Python does.  What goes to a client must pass [jsonext.QuoteNonFinite].
func toJSON(value any) ([]byte, error) { return python.JSON{}.AppendValue(nil, value) }

// plainText returns a string unchanged, nil as "", and any other value as JSON.
func plainText(value any) string {
	switch value := value.(type) {
	case nil:
		return ""
	case string:
		return value
	}
	text, err := toJSON(value)
	if err != nil {
		return err.Error()
	}
	if _, isNumber := value.(float64); isNumber {
		return string(text) // NaN has no quotes here, just as a string has none.
	}
	return string(jsonext.QuoteNonFinite(text))
}

// oneLine replaces the line breaks in JSON with spaces.  That is safe, since they occur only
// between tokens.
func oneLine(text []byte) []byte {
	if !bytes.ContainsAny(text, "\r\n") {
		return text
	}
	return bytes.Map(func(r rune) rune {
		if r == '\r' || r == '\n' {
			return ' '
		}
		return r
	}, text)
}
