package chanlock

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestTimeAdvancesWhileWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m Mutex
		if !m.TryLock() || m.TryLock() {
			t.Fatal("TryLock: want true, then false")
		}
		start := time.Now()
		time.AfterFunc(time.Hour, m.Unlock)
		m.Lock()
		defer m.Unlock()
		if got := time.Since(start); got != time.Hour {
			t.Errorf("got the lock after %v, want 1h", got)
		}
	})
}
