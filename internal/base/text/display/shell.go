package display

import (
	"strings"
	"unicode"
)

// safe are the characters that need no quotes.
const safe = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-.:/@"

// ShellWord returns a name as one word of a POSIX shell.  Whoever may register a name chooses it, and an
// operator pastes the command.
//
// It returns the placeholder NAME if no quoting is safe: a leading dash makes a flag, a double quote
// ends the command within its sentence, fish reads backslashes inside quotes, and terminals and
// browsers change characters that are not printable.
func ShellWord(name string) string {
	isUnsafe := func(r rune) bool {
		return !unicode.IsPrint(r) || r == '\\' || r == '"' || r == unicode.ReplacementChar
	}
	switch {
	case strings.HasPrefix(name, "-"), strings.ContainsFunc(name, isUnsafe):
		return "NAME"
	case name != "" && strings.Trim(name, safe) == "":
		return name
	}
	return "'" + strings.ReplaceAll(name, "'", `'\''`) + "'"
}
