package sandbox

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"
)

func TestPulse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const lives = time.Hour + heartbeatInterval/2
		ctx, cancel := context.WithTimeout(t.Context(), lives)
		defer cancel()
		r, w := io.Pipe()
		go writeHeartbeats(ctx, w)
		start := time.Now()
		watchHeartbeats(r, func() { w.Close() })
		if got, want := time.Since(start), time.Hour+heartbeatTimeout; got != want {
			t.Errorf("killed after %v, want %v", got, want)
		}
	})
}
