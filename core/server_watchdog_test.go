package core

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// A method that is not long any more is run by the goroutine that reads requests again.
func TestMethodSpeed(t *testing.T) {
	t.Parallel()
	p := newMethodSpeed(true)
	if p.isShort() || !newMethodSpeed(false).isShort() {
		t.Error("a new pace is not what it was told")
	}
	for n := 1; !p.isShort(); n++ {
		if n > calmCalls {
			t.Fatalf("not short after %d short calls", n)
		}
		p.took(shortCall)
	}
	p.took(shortCall + 1)
	if p.isShort() {
		t.Error("short after a call that took long")
	}
}

func TestOneStallInFloodIsForgiven(t *testing.T) {
	t.Parallel()
	p := newMethodSpeed(false)
	for range 3 {
		for range 2 * provenCalls {
			p.ranOneway()
		}
		p.stalledOneway()
		if !p.isShort() {
			t.Fatal("slow after one stall among many short calls")
		}
	}
	p.ranOneway()
	p.stalledOneway()
	if p.isShort() {
		t.Error("short after a second stall")
	}
}

// The watchdog ends soon after a call that came alone, and still finds a long call after that.
func TestWatchdog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := &watchdog{group: new(sync.WaitGroup)}
		var l leaderStatus
		var takenOver uint64
		l.onStall = func(number uint64) {
			takenOver = number
			l.running.Store(0)
		}
		l.running.Store(1)
		w.add(&l)
		l.running.Store(0)
		start := time.Now()
		w.group.Wait()
		if took, want := time.Since(start), watchInterval+calmInterval; took != want || takenOver != 0 || l.isWatched() {
			t.Errorf("after a short call: it ran for %v and took over call %d, want %v and none", took, takenOver, want)
		}
		l.running.Store(2)
		w.add(&l)
		if w.group.Wait(); takenOver != 2 {
			t.Errorf("after a long call: it took over call %d, want 2", takenOver)
		}
	})
}
