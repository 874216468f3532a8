// Package memory tunes the garbage collector of a process that runs nodes: it collects less while
// they load their state, and returns memory to the system when they are idle.
package memory

import (
	"context"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// After a burst of work, such as loading many names, the heap may hold as much garbage as live data.
// An idle program collects it only minutes later, and returns the memory later still.  So a node that
// has become idle collects at once, and releases the memory.
const (
	idleInterval = 500 * time.Millisecond
	idleBytes    = 2 << 20  // an idle program allocates at most this much per interval
	wasteBytes   = 16 << 20 // minimum waste to release, or a quarter of the live data if larger
)

// usage is a sample of the runtime's heap metrics.
type usage struct {
	allocated uint64 // total bytes ever allocated
	live      uint64 // live bytes at the last collection
	objects   uint64 // bytes in objects now, garbage included
	free      uint64 // free bytes that the runtime keeps for new objects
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
