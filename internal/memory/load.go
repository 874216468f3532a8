package memory

import (
	"os"
	"runtime/debug"
	"sync"
)

// loadingPercent is GOGC while a program loads its state.  Most of what it allocates then stays,
// and the collector would look at all of that again each time that the heap has doubled.
const loadingPercent = 400

var loading struct {
	mu     sync.Mutex
	count  int // calls of Loading that are not done
	before int // GOGC
}

// Loading has the collector run less often until done is called, unless GOGC is set.
func Loading() (done func()) {
	if os.Getenv("GOGC") != "" {
		return func() {}
	}
	loading.mu.Lock()
	defer loading.mu.Unlock()
	if loading.count++; loading.count == 1 {
		loading.before = debug.SetGCPercent(loadingPercent)
	}
	return func() {
		loading.mu.Lock()
		defer loading.mu.Unlock()
		if loading.count--; loading.count == 0 {
			debug.SetGCPercent(loading.before)
		}
	}
}
