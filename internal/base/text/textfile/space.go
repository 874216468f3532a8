package textfile

import (
	"strings"
	"unicode"
)

// Trim removes the white space around s, including the invisible characters that come along with
// text copied from a web page or a file.
func Trim(s string) string { return strings.TrimFunc(s, IsSpace) }

// IsSpace reports whether r is white space, a zero width space, a word joiner or a byte order mark.
func IsSpace(r rune) bool {
	return unicode.IsSpace(r) || r == '\u200b' || r == '\u2060' || r == '\ufeff'
}
