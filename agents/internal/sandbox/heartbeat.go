package sandbox

import (
	"context"
	"io"
	"time"
)

// A child writes a byte each heartbeatInterval, and is killed when it has written none for heartbeatTimeout.  It
// may stand still because of a module that gets no processor, so that [killAfter] would take hours.
const (
	heartbeatInterval = 2 * time.Second
	heartbeatTimeout  = 30 * time.Second
)

// writeHeartbeats writes until ctx ends, or nobody reads any more.
func writeHeartbeats(ctx context.Context, w io.Writer) {
	for tick := time.Tick(heartbeatInterval); ; {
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

// watchHeartbeats reads until r ends.  It calls kill when nothing comes.
func watchHeartbeats(r io.Reader, kill func()) {
	silence := time.AfterFunc(heartbeatTimeout, kill)
	defer silence.Stop()
	for b := make([]byte, 64); ; silence.Reset(heartbeatTimeout) {
		if _, err := r.Read(b); err != nil {
			return
		}
	}
}
