package sandbox

import (
	"context"
	"io"
	"time"
)

// A child writes a byte every heartbeatInterval, and is killed after heartbeatTimeout without one.
// It may be stalled by a module at idle priority that gets no CPU, in which case [killAfter] would
// take hours.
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

// watchHeartbeats reads until r ends.  It calls kill if the heartbeats stop.
func watchHeartbeats(r io.Reader, kill func()) {
	silence := time.AfterFunc(heartbeatTimeout, kill)
	defer silence.Stop()
	for b := make([]byte, 64); ; silence.Reset(heartbeatTimeout) {
		if _, err := r.Read(b); err != nil {
			return
		}
	}
}
