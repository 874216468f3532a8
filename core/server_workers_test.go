package core

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// A goroutine that is left over makes the test fail, as in each bubble.
func TestWorkers(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*workerPool){
		"idle":   func(*workerPool) { time.Sleep(workerIdleTime) },
		"closed": (*workerPool).close,
	} {
		synctest.Test(t, func(t *testing.T) {
			w := &workerPool{mark: newStackMark()}
			check := func(when string, want int) {
				t.Helper()
				synctest.Wait()
				w.mu.Lock()
				defer w.mu.Unlock()
				if len(w.idle) != want {
					t.Errorf("%s, %s: %d goroutines wait, want %d", name, when, len(w.idle), want)
				}
			}
			for range 3 {
				var together sync.WaitGroup
				together.Add(5)
				for range 5 {
					w.start(func() {
						if !w.mark.isOnStack() {
							t.Error("a function runs without the mark")
						}
						together.Done()
						together.Wait()
					})
				}
				check("after five at once", 5)
			}
			end(w)
			check("at the end", 0)
			w.start(w.close)
			check("closed by one of its functions", 0)
		})
	}
}
