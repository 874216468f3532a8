package memory

import (
	"os"
	"runtime/debug"
	"sync"
)

// loadingPercent is GOGC while a program loads its state.  Most allocations survive then, and the
// collector would scan them again each time that the heap doubles.
const loadingPercent = 400

var loading struct {
	mu     sync.Mutex
	count  int // calls of Loading that are not done
	before int // the GOGC value to restore
}

// Loading makes the collector run less often until done is called, unless GOGC is set.
func Loading() (done func()) {
	if os.Getenv("GOGC") != "" {
		return func() {}
	}
	loading.mu.Lock()
	defer loading.mu.Unlock()
	loading.count++
	if loading.count == 1 {
		loading.before = debug.SetGCPercent(loadingPercent)
	}
	return func() {
		loading.mu.Lock()
		defer loading.mu.Unlock()
		loading.count--
		if loading.count == 0 {
			debug.SetGCPercent(loading.before)
		}
	}
}
