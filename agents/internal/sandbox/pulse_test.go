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
		const lives = time.Hour + pulseEvery/2
		ctx, cancel := context.WithTimeout(t.Context(), lives)
		defer cancel()
		r, w := io.Pipe()
		go pulse(ctx, w)
		start := time.Now()
		feelPulse(r, func() { w.Close() })
		if got, want := time.Since(start), time.Hour+maxSilence; got != want {
			t.Errorf("killed after %v, want %v", got, want)
		}
	})
}
