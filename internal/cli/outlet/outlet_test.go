package outlet

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// reader is who reads a stream, and may stand still or fail.
type reader struct {
	gate chan struct{} // closed unless he stands still

	mu   sync.Mutex
	err  error
	text strings.Builder
}

func newReader() *reader {
	r := &reader{gate: make(chan struct{})}
	close(r.gate)
	return r
}

func (r *reader) Write(p []byte) (int, error) {
	<-r.gate
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.err != nil {
		return 0, r.err
	}
	return r.text.Write(p)
}

func (r *reader) fail(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.err = err
}

func (r *reader) String() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.text.String()
}

func TestOutlet(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newReader()
		o := Start(r)
		fmt.Fprintln(o, "one")
		if got := r.String(); got != "one\n" { // without a wait: a crash right after would lose nothing
			t.Errorf("after Write: got %q", got)
		}
		r.fail(errors.New("no space left on device"))
		fmt.Fprintln(o, "two")
		fmt.Fprintln(o, "three")
		r.fail(nil)
		fmt.Fprintln(o, "four")
		o.Close()
		if got, want := r.String(), "one\npyro-cluster: 2 lines could not be written here\nfour\n"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestOutletWithoutReader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newReader()
		r.gate = make(chan struct{})
		o := Start(r)
		line := strings.Repeat("x", 1023) + "\n"
		start := time.Now()
		for range maxQueued/len(line) + 5 {
			fmt.Fprint(o, line)
		}
		if waited := time.Since(start); waited != wait {
			t.Errorf("all writes waited %v, want %v for the first and nothing for the others", waited, wait)
		}
		close(r.gate)
		synctest.Wait()
		fmt.Fprintln(o, "last")
		o.Close()
		want := strings.Repeat(line, maxQueued/len(line)) + "pyro-cluster: 5 lines could not be written here\nlast\n"
		if got := r.String(); got != want {
			t.Errorf("got %d bytes that end in %q, want %d", len(got), got[max(0, len(got)-100):], len(want))
		}
	})
}

// The end of the program waits for a slow reader, and not for one that stands still.
func TestOutletCloses(t *testing.T) {
	t.Parallel()
	for _, pause := range []time.Duration{goodbye / 2, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			r := newReader()
			r.gate = make(chan struct{})
			time.AfterFunc(pause+wait, func() { close(r.gate) })
			o := Start(r)
			fmt.Fprintln(o, "last words")
			start := time.Now()
			o.Close()
			if got, want := time.Since(start), min(pause, goodbye); got != want {
				t.Errorf("a pause of %v: closed after %v, want %v", pause, got, want)
			}
			if got := r.String(); pause < goodbye && got != "last words\n" {
				t.Errorf("got %q", got)
			}
			time.Sleep(time.Hour)
		})
	}
}
