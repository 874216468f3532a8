package main

import (
	"errors"
	"strings"
	"sync"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/outlet"
)

// disk is where a log goes, unless it is full.
type disk struct {
	mu     sync.Mutex
	isFull bool
	text   strings.Builder
}

func (d *disk) Write(p []byte) (int, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.isFull {
		return 0, errors.New("no space left on device")
	}
	return d.text.Write(p)
}

func (d *disk) fill(isFull bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.isFull = isFull
}

func TestLostLinesInTheLog(t *testing.T) {
	t.Parallel()
	for format, want := range map[string]string{"text": " count=1\n", "json": `,"count":1}` + "\n"} {
		var d disk
		o := outlet.Start(&d)
		log := newLogger(o, "error", format)
		d.fill(true)
		log.Error("lost")
		d.fill(false)
		log.Error("kept")
		o.Close()
		if first, _, _ := strings.Cut(d.text.String(), "\n"); !strings.Contains(first, "log lines were dropped") || !strings.HasSuffix(first+"\n", want) {
			t.Errorf("%s: got %q", format, d.text.String())
		}
	}
}
