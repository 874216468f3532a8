package script

import (
	"bytes"
	"io"
	"strings"
	"sync"
)

const (
	maxShownLines = 20   // per stage, so that a task that prints does not bury the progress of the run
	maxLineBytes  = 2000 // a longer line is broken
	tailLines     = 5
)

// output takes what the processes of a script print.  It is safe for concurrent use.
type output struct {
	show func(line string)
	log  io.Writer // nil: there is none

	mu      sync.Mutex // protects what follows
	partial []byte     // a line without its end
	last    []string
	shown   int
}

// Write implements [io.Writer].  It never fails, since the process would then block or die.
func (o *output) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.log != nil {
		_, _ = o.log.Write(b)
	}
	for part := range bytes.Lines(b) {
		o.partial = append(o.partial, part...)
		if bytes.HasSuffix(part, []byte("\n")) || len(o.partial) > maxLineBytes {
			o.lineLocked(strings.TrimSpace(string(o.partial[:min(len(o.partial), maxLineBytes)])))
			o.partial = o.partial[:0]
		}
	}
	return len(b), nil
}

func (o *output) lineLocked(line string) {
	if line == "" {
		return
	}
	o.last = append(o.last[max(len(o.last)-tailLines+1, 0):], line)
	o.shown++
	switch {
	case o.shown <= maxShownLines:
		o.show(line)
	case o.shown == maxShownLines+1:
		o.show("(further lines are left out; --logs keeps them all)")
	}
}

// showAgain resets the line limit, so that a check's output is shown even after noisy tasks.
func (o *output) showAgain() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.shown = 0
}

// tail returns the last lines as the end of an error message, or "" if there were none.
func (o *output) tail() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.last) == 0 {
		return ""
	}
	return "; its output ends with: " + strings.Join(o.last, " | ")
}
