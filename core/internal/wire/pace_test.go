package wire

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestPollingNeedsAGain(t *testing.T) {
	t.Parallel()
	const µs = time.Microsecond
	synctest.Test(t, func(t *testing.T) {
		var p pace
		for _, tt := range []struct {
			name           string
			asleep, polled time.Duration // from one wait to the next
			least, most    float64       // the share of polled waits
		}{
			{"100 calls a second", 10_000 * µs, 10_000 * µs, 0, 0},
			{"5,000 calls a second", 200 * µs, 200 * µs, 0, 0},
			{"a closed loop", 70 * µs, 16 * µs, 0.95, 1},
			{"10,000 calls a second", 100 * µs, 100 * µs, 0, 0.08},
			{"a closed loop again", 70 * µs, 16 * µs, 0.6, 1},
			{"a busy machine", 70 * µs, 3000 * µs, 0, 0.005},
		} {
			const waits = 100 * roundWaits
			polled := 0
			for range waits {
				if p.count() {
					polled++
					time.Sleep(tt.polled)
				} else {
					time.Sleep(tt.asleep)
				}
			}
			if share := float64(polled) / waits; share < tt.least || share > tt.most {
				t.Errorf("%s: polled %.3f of the waits, want %v to %v", tt.name, share, tt.least, tt.most)
			}
		}
	})
}
