package sandbox

import (
	"testing"
	"time"
)

func TestWakeAfter(t *testing.T) {
	t.Parallel()
	for millis, want := range map[int64]time.Duration{0: 0, -1: 0, -2: time.Millisecond, 1000: time.Second} {
		if got := wakeAfter(millis); got != want {
			t.Errorf("wakeAfter(%d) = %v, want %v", millis, got, want)
		}
	}
}
