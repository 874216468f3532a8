package display

import (
	"regexp"
	"unicode"
)

// packagePrefix matches the name with which a Go package begins its errors, at the start of a clause.
var packagePrefix = regexp.MustCompile(`(^|: |\n|\) )(?:(?:agents|auth|cluster|conductor|core|events|failover|fsm|naming|pipeline|replica|report|segments): )+`)

// ErrorText removes the names of Go packages, which mean nothing to users of the program.
func ErrorText(text string) string { return packagePrefix.ReplaceAllString(text, "$1") }

// Reorders reports whether a character changes the direction of the text that follows it, or starts a
// new line, although it is no control character to [unicode.IsControl].
func Reorders(r rune) bool {
	return r >= 0x2000 && unicode.In(r, unicode.Bidi_Control, unicode.Zl, unicode.Zp)
}
