package watchdog

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// A method that is not long any more is run by the goroutine that reads requests again.
func TestPace(t *testing.T) {
	t.Parallel()
	p := NewPace(true)
	if p.IsShort() || !NewPace(false).IsShort() {
		t.Error("a new pace is not what it was told")
	}
	for n := 1; !p.IsShort(); n++ {
		if n > calmCalls {
			t.Fatalf("not short after %d short calls", n)
		}
		p.Took(shortCall)
	}
	p.Took(shortCall + 1)
	if p.IsShort() {
		t.Error("short after a call that took long")
	}
}

// The watchdog ends soon after a call that came alone, and still finds a long call after that.
func TestWatchdog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := &Watchdog{Group: new(sync.WaitGroup)}
		var l Leader
		var takenOver uint64
		l.TakeOver = func(number uint64) {
			takenOver = number
			l.Running.Store(0)
		}
		l.Running.Store(1)
		w.Add(&l)
		l.Running.Store(0)
		start := time.Now()
		w.Group.Wait()
		if took, want := time.Since(start), watchInterval+calmInterval; took != want || takenOver != 0 || l.IsWatched() {
			t.Errorf("after a short call: it ran for %v and took over call %d, want %v and none", took, takenOver, want)
		}
		l.Running.Store(2)
		w.Add(&l)
		if w.Group.Wait(); takenOver != 2 {
			t.Errorf("after a long call: it took over call %d, want 2", takenOver)
		}
	})
}
