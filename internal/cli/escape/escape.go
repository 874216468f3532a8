// Package escape keeps text from other users and servers from controlling the terminal.
//
// It writes control characters as \u001b and so on.  Inside a JSON string that is the same
// character, so JSON output keeps its meaning.  Tabs and line ends (LF and CRLF) stay.
package escape

import (
	"fmt"
	"io"
	"os"
	"sync"
	"unicode"
	"unicode/utf8"

	"golang.org/x/term"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
)

// String returns s with control characters and invalid UTF-8 escaped.
func String(s string) string { return string(appendEscaped(nil, []byte(s))) }

func appendEscaped(out, text []byte) []byte {
	for len(text) > 0 {
		r, size := utf8.DecodeRune(text)
		switch {
		case r == utf8.RuneError && size == 1: // some terminals obey the bytes 0x80 to 0x9f
			out = fmt.Appendf(out, `\x%02x`, text[0])
		case display.Reorders(r):
			out = fmt.Appendf(out, `\u%04x`, r)
		case !unicode.IsControl(r), r == '\t', r == '\n', r == '\r' && len(text) > 1 && text[1] == '\n':
			out = append(out, text[:size]...)
		default:
			out = fmt.Appendf(out, `\u%04x`, r)
		}
		text = text[size:]
	}
	return out
}

// Terminal returns a writer that escapes everything if f is a terminal.  Otherwise it returns f:
// pipes and files get data unchanged.
func Terminal(f *os.File) io.Writer {
	if !term.IsTerminal(int(f.Fd())) {
		return f
	}
	return &writer{w: f}
}

// Raw returns the file behind a writer of [Terminal], and any other writer as it is.  It is for
// code that controls the terminal on purpose, and for child processes.
func Raw(w io.Writer) io.Writer {
	if e, ok := w.(*writer); ok {
		return e.w
	}
	return w
}

type writer struct {
	w io.Writer

	mu      sync.Mutex // guards pending, and keeps writes in order
	pending []byte     // end of the last write that the next one may complete: a CR, or part of a rune
}

// Write implements io.Writer.
func (e *writer) Write(p []byte) (int, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	text := append(e.pending, p...)
	end := completeLength(text)
	out := appendEscaped(nil, text[:end])
	e.pending = append([]byte(nil), text[end:]...)
	if _, err := e.w.Write(out); err != nil {
		return 0, err
	}
	return len(p), nil
}

// completeLength returns how much of text can be escaped without knowing what follows.
func completeLength(text []byte) int {
	for i := len(text) - 1; i >= 0 && i > len(text)-utf8.UTFMax; i-- {
		if !utf8.RuneStart(text[i]) {
			continue
		}
		if !utf8.FullRune(text[i:]) || string(text[i:]) == "\r" {
			return i
		}
		break
	}
	return len(text)
}
