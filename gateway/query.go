package gateway

import (
	"encoding/hex"
	"errors"
	"strings"
	"unicode/utf8"
)

// parseQuery reads parameters as Pyro5's gateway does with Python's urllib.parse.parse_qs.  Unlike
// in url.ParseQuery, a semicolon and a percent sign that begins no escape stand for themselves.
// Empty values are dropped, and their names are returned in empty.
func parseQuery(query string) (values map[string][]string, empty []string, err error) {
	values = make(map[string][]string)
	for pair := range strings.SplitSeq(query, "&") {
		name, value, _ := strings.Cut(pair, "=")
		name, value = unescape(name), unescape(value)
		if value == "" {
			if name != "" && utf8.ValidString(name) {
				empty = append(empty, name)
			}
			continue
		}
		if !utf8.ValidString(name) || !utf8.ValidString(value) { // Python would put in U+FFFD, and lose the text
			return nil, nil, errors.New("an escape is not UTF-8, perhaps Latin-1: encode text as UTF-8, and a percent sign as %25")
		}
		values[name] = append(values[name], value)
	}
	return values, empty, nil
}

func unescape(text string) string {
	b := make([]byte, 0, len(text))
	for i := 0; i < len(text); i++ {
		c := text[i]
		switch {
		case c == '+':
			c = ' '
		case c == '%' && i+2 < len(text):
			if escaped, err := hex.DecodeString(text[i+1 : i+3]); err == nil {
				c, i = escaped[0], i+2
			}
		}
		b = append(b, c)
	}
	return string(b)
}
