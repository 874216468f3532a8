package main

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

// registrar registers new names throughout the test, and remembers the acknowledged ones.
type registrar struct {
	start  func(ctx context.Context) (*stream, error)
	every  time.Duration // interval between registrations
	answer time.Duration // timeout of one registration

	mu      sync.Mutex // protects what follows
	next    int
	acked   map[string]string // URIs by name
	figures registrations     // counts since the last take
	since   time.Time         // start of the first registration after the last success; zero if none
}

// stream is "ns register --from -" inside the cluster: it reads lines and answers each with one,
// until its input or ctx ends.
type stream struct {
	in   io.WriteCloser
	out  io.Reader
	wait func() error // called when out has ended
}

// registrations counts the outcomes of registrations.
type registrations struct {
	good, failed int
	gap          time.Duration // the longest time without an acknowledgement, from when a registration began
	reason       string        // error of the last failure
}

// The names are below a prefix, so that they can be listed alone.
const namePrefix = "story."

const restartPause = 200 * time.Millisecond // delay before a stream is restarted

func newRegistrar(every, answer time.Duration, start func(ctx context.Context) (*stream, error)) *registrar {
	return &registrar{start: start, every: every, answer: answer, acked: make(map[string]string)}
}

// run registers names until ctx ends.
func (r *registrar) run(ctx context.Context) {
	for ctx.Err() == nil {
		r.session(ctx)
		pause(ctx, restartPause)
	}
}

func pause(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}

// session registers names over one stream, until the stream or ctx ends or a reply times out.
func (r *registrar) session(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s, err := r.start(ctx)
	if err != nil {
		r.failed(ctx, err.Error())
		return
	}
	lines := make(chan string)
	var reading sync.WaitGroup
	reading.Go(func() {
		defer close(lines)
		for in := bufio.NewScanner(s.out); in.Scan(); {
			select {
			case lines <- in.Text():
			case <-ctx.Done(): // keep reading, or the writer would block
			}
		}
		_ = s.wait() // the output has already reported any error
	})
	tick := time.NewTicker(r.every)
	defer tick.Stop()
	for r.one(ctx, s.in, lines) {
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
	cancel()
	s.in.Close()
	reading.Wait()
}

// one registers a name, and returns false if the stream is of no more use.
func (r *registrar) one(ctx context.Context, feed io.Writer, lines <-chan string) bool {
	if ctx.Err() != nil {
		return false
	}
	name, uri := r.begin()
	if _, err := fmt.Fprintln(feed, name, uri); err != nil {
		r.failed(ctx, "the stream ended")
		return false
	}
	late := time.NewTimer(r.answer)
	defer late.Stop()
	for {
		select {
		case line, ok := <-lines:
			switch {
			case !ok:
				r.failed(ctx, "the stream ended")
				return false
			case line == "registered "+name:
				r.good(name, uri)
				return true
			case strings.HasPrefix(line, "pyro-cluster: "):
				r.failed(ctx, strings.TrimPrefix(line, "pyro-cluster: ns register: "))
				return !ends(lines)
			}
			// other lines are kubectl's own messages
		case <-late.C:
			r.failed(ctx, fmt.Sprintf("no answer in %v", r.answer))
			return false
		case <-ctx.Done():
			return false
		}
	}
}

// ends reports whether the stream ends shortly after a refusal, as it does when no node answers.
func ends(lines <-chan string) bool {
	t := time.NewTimer(restartPause)
	defer t.Stop()
	for {
		select {
		case _, ok := <-lines:
			if !ok {
				return true
			}
		case <-t.C:
			return false
		}
	}
}

func (r *registrar) begin() (name, uri string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.next++
	if r.since.IsZero() {
		r.since = time.Now()
	}
	name = fmt.Sprintf("%s%d", namePrefix, r.next)
	return name, fmt.Sprintf("PYRO:%s@localhost:1", name)
}

func (r *registrar) good(name, uri string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.acked[name] = uri
	r.figures.good++
	r.figures.gap = max(r.figures.gap, time.Since(r.since))
	r.since = time.Time{}
}

// failed counts a failed registration.  Its outcome is unknown, so the test does not check that
// name.
func (r *registrar) failed(ctx context.Context, reason string) {
	if ctx.Err() != nil { // the test itself has canceled the registration
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.figures.failed++
	r.figures.reason = reason
}

// take returns the counts since the last take, and resets them.  An open gap counts up to now.
func (r *registrar) take() registrations {
	r.mu.Lock()
	defer r.mu.Unlock()
	f := r.figures
	if !r.since.IsZero() {
		f.gap = max(f.gap, time.Since(r.since))
	}
	r.figures = registrations{}
	return f
}

// noneYet says why no name has been registered yet; it is empty when one has.
func (r *registrar) noneYet() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.acked) > 0 {
		return ""
	}
	return "none yet: " + cmp.Or(r.figures.reason, "no answer")
}

// acknowledged returns the acknowledged names with their URIs.  None of them may be lost.
func (r *registrar) acknowledged() map[string]string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.acked)
}

// lost returns the acknowledged names that are missing from there, or have another URI.
func lost(acked, there map[string]string) []string {
	var names []string
	for name, uri := range acked {
		if there[name] != uri {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}
