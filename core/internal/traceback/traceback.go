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

// OfPanic returns the error for a recovered panic value.  Call it from the deferred function.
func OfPanic(p any) error {
	e := python.RuntimeError.New("panic: %v", p)
	e.Traceback = lines(e, Stack(4))
	return &Panic{e}
}

// Unwrap returns the exception that is sent to the caller.
func (p *Panic) Unwrap() error { return p.Exception }

// Stack lists the callers, outermost first as in Python.  It omits the skip innermost frames, and
// frames of Go's runtime.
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

// Exception converts a method's error to the exception that is sent.  If that has no traceback, it
// gets one from where, the location of the method's definition.
func Exception(err error, where ...string) *python.Exception {
	e := python.ExceptionOf(err)
	if e.Traceback == nil {
		e.Traceback = lines(e, where)
	}
	return e
}

// lines formats a traceback as Python does: the heading, the frames in where, and the exception.
// Each line ends in a newline.
func lines(e *python.Exception, where []string) []string {
	text := make([]string, 0, len(where)+2)
	text = append(text, "Traceback (most recent call last):\n")
	for _, w := range where {
		text = append(text, "  "+w+"\n")
	}
	return append(text, e.Error()+"\n")
}
