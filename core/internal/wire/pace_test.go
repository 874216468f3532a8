package wire

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyFastConnectionsArePolled(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var p pace
		for _, tt := range []struct {
			gap         time.Duration
			least, most int // of 1,000 waits
		}{
			{10 * time.Millisecond, 0, 0},
			{200 * time.Microsecond, 0, 0},
			{100 * time.Microsecond, 1000 - 2*paceWaits, 1000},
			{10 * time.Microsecond, 1000, 1000},
			{time.Millisecond, 0, 36},
		} {
			polled := 0
			for range 1000 {
				time.Sleep(tt.gap)
				if p.count() {
					polled++
				}
			}
			if polled < tt.least || polled > tt.most {
				t.Errorf("a wait every %v: %d are polled, want %d to %d", tt.gap, polled, tt.least, tt.most)
			}
		}
	})
}
