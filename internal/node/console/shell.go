package console

import (
	"slices"
	"strings"
	"unicode"
)

// shellCommand returns a command line for people to paste: command, then the arguments, quoted for
// a POSIX shell.  It returns "" if an argument would not survive the way through a browser and an
// unknown shell: browsers change control characters, and fish reads backslashes inside quotes.
func shellCommand(command string, args ...string) string {
	words := []string{"pyro-cluster", command}
	if slices.ContainsFunc(args, func(arg string) bool { return strings.HasPrefix(arg, "-") }) {
		words = append(words, "--")
	}
	for _, arg := range args {
		if strings.ContainsFunc(arg, func(r rune) bool { return !unicode.IsPrint(r) || r == '\\' || r == unicode.ReplacementChar }) {
			return ""
		}
		if arg == "" || strings.Trim(arg, shellSafe) != "" {
			arg = "'" + strings.ReplaceAll(arg, "'", `'"'"'`) + "'"
		}
		words = append(words, arg)
	}
	return strings.Join(words, " ")
}

// shellSafe are the characters that need no quotes.
const shellSafe = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-.:/@"
