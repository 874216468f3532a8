package socket

import (
	"testing"
	"testing/synctest"
	"time"
)

// Reads are unseen only while the timer runs, and that ends soon after the last of them.
func TestActivity(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var a activity
		unseen := func(reads int, pause time.Duration) (n int) {
			for range reads {
				time.Sleep(pause) // within the bubble
				if a.read() {
					n++
				}
			}
			return n
		}
		if n := unseen(100, time.Millisecond); n != 0 {
			t.Errorf("of few reads %d were unseen, want none", n)
		}
		if n := unseen(1000, 50*time.Microsecond); n < 1000-2*busyReads {
			t.Errorf("of 1000 reads in a row %d were unseen, want nearly all", n)
		}
		if unseen(1, 2*busyPeriod+time.Millisecond) != 0 || a.timed.Load() {
			t.Error("the timer goes on without reads")
		}
	})
}
