// Package memory tunes the garbage collector of a process that runs nodes: it collects less while
// they load their state, and returns memory to the system when they are idle.
package memory

import (
	"context"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/deadline"
)

// After a burst of work, such as loading many names, the heap may hold as much garbage as live data.
// An idle program collects it only minutes later, and returns the memory later still.  So a node that
// has become idle collects at once, and releases the memory.
const (
	idleInterval = 500 * time.Millisecond
	idleBytes    = 2 << 20  // allocated in an interval at most
	wasteBytes   = 16 << 20 // at least, and a quarter of the live data
)

// usage is a sample of the runtime's heap metrics.
type usage struct {
	allocated uint64 // bytes, ever
	live      uint64 // at the last collection
	objects   uint64 // in use now, garbage included
	free      uint64 // kept for new objects
}

// isWasteful reports whether the program was idle since before, and has enough garbage to collect.
func (u usage) isWasteful(before usage) bool {
	return u.allocated-before.allocated <= idleBytes && u.objects+u.free > u.live+max(wasteBytes, u.live/4)
}

// ReleaseWhenIdle returns unused memory to the operating system whenever the program is idle, until ctx
// ends.
func ReleaseWhenIdle(ctx context.Context) {
	samples := []metrics.Sample{
		{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/memory/classes/heap/free:bytes"},
	}
	for before := (usage{}); deadline.WaitTick(ctx, idleInterval); {
		metrics.Read(samples)
		now := usage{samples[0].Value.Uint64(), samples[1].Value.Uint64(), samples[2].Value.Uint64(), samples[3].Value.Uint64()}
		if now.isWasteful(before) {
			debug.FreeOSMemory()
		}
		before = now
	}
}
