package escape

import (
	"fmt"
	"io"
	"strings"
)

var lineBreaks = strings.NewReplacer("\n", `\u000a`, "\r", `\u000d`, "\t", `\u0009`)

// Line is like [String], but also escapes line ends and tabs, so that s adds no line and no cell.
func Line(s string) string { return String(lineBreaks.Replace(s)) }

// Fprintf is [fmt.Fprintf] with each argument escaped as by [Line].
func Fprintf(w io.Writer, format string, args ...any) (int, error) {
	if false {
		_ = fmt.Sprintf(format, args...) // This makes go vet check the callers.
	}
	escaped := make([]any, len(args))
	for i, arg := range args {
		escaped[i] = inLine{arg}
	}
	return fmt.Fprintf(w, format, escaped...)
}

// Fprintln is [fmt.Fprintln] with each argument escaped as by [Line].
func Fprintln(w io.Writer, args ...any) (int, error) {
	text := strings.TrimSuffix(fmt.Sprintln(args...), "\n")
	return io.WriteString(w, Line(text)+"\n")
}

type inLine struct{ value any }

// Format implements [fmt.Formatter].
func (l inLine) Format(f fmt.State, verb rune) {
	io.WriteString(f, Line(fmt.Sprintf(fmt.FormatString(f, verb), l.value)))
}
