package agent

import (
	"testing"
	"time"
)

func TestWakeMillis(t *testing.T) {
	t.Parallel()
	for wake, want := range map[time.Duration]int64{0: 0, -1: 0, -2: 1, -time.Millisecond: 1, -time.Hour: 1, time.Microsecond: 1, time.Second: 1000} {
		if got := wakeMillis(wake); got != want {
			t.Errorf("wakeMillis(%v) = %d, want %d", wake, got, want)
		}
	}
}
