// Package traceback converts the errors and panics of Go methods into exceptions with Python-style
// tracebacks.  It also infers from a stock server's traceback whether the method ran.
package traceback

import (
	"fmt"
	"runtime"
	"slices"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// Panic is the error of a method that panicked.
type Panic struct {
	*python.Exception
}

// OfPanic returns the error for what a deferred function has recovered.
func OfPanic(p any) error {
	e := python.RuntimeError.New("panic: %v", p)
	e.Traceback = lines(e, Stack(4))
	return &Panic{e}
}

// Unwrap makes it the exception that is sent.
func (p *Panic) Unwrap() error { return p.Exception }

// Stack lists the callers, outermost first as in Python, without the innermost skip and
// without Go's runtime.
func Stack(skip int) []string {
	var pcs [64]uintptr
	frames := runtime.CallersFrames(pcs[:runtime.Callers(skip, pcs[:])])
	var lines []string
	for {
		f, more := frames.Next()
		if f.Function != "" && !strings.HasPrefix(f.Function, "runtime.") {
			lines = append(lines, fmt.Sprintf("File %q, line %d, in %s", f.File, f.Line, f.Function))
		}
		if !more {
			break
		}
	}
	slices.Reverse(lines)
	return lines
}

// Exception is what is sent for the error of a method: it always has a traceback, which begins
// where the method is defined.
func Exception(err error, where ...string) *python.Exception {
	e := python.ExceptionOf(err)
	if e.Traceback == nil {
		e.Traceback = lines(e, where)
	}
	return e
}

// lines is what Python's printers show: a first line, where, and the exception itself.  Each
// line ends in a newline.
func lines(e *python.Exception, where []string) []string {
	text := make([]string, 0, len(where)+2)
	text = append(text, "Traceback (most recent call last):\n")
	for _, w := range where {
		text = append(text, "  "+w+"\n")
	}
	return append(text, e.Error()+"\n")
}
