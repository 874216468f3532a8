package sandbox

import (
	"context"
	"io"
	"time"
)

// A child writes a byte each pulseEvery, and is killed when it has written none for maxSilence.  It
// may stand still because of a module that gets no processor, so that [killAfter] would take hours.
const (
	pulseEvery = 2 * time.Second
	maxSilence = 30 * time.Second
)

// pulse writes until ctx ends, or nobody reads any more.
func pulse(ctx context.Context, w io.Writer) {
	for tick := time.Tick(pulseEvery); ; {
		select {
		case <-tick:
		case <-ctx.Done():
			return
		}
		if _, err := w.Write([]byte("\n")); err != nil {
			return
		}
	}
}

// feelPulse reads until r ends.  It calls kill when nothing comes.
func feelPulse(r io.Reader, kill func()) {
	silence := time.AfterFunc(maxSilence, kill)
	defer silence.Stop()
	for b := make([]byte, 64); ; silence.Reset(maxSilence) {
		if _, err := r.Read(b); err != nil {
			return
		}
	}
}
