package memory

import (
	"context"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/deadline"
)

// After much work, such as loading many names, a heap may hold as much garbage as live data.  A
// program that then does little collects it minutes later, and even then keeps the memory for a
// while.  So a node that has become calm collects at once, and gives the memory back.
const (
	idleInterval = 500 * time.Millisecond
	idleBytes    = 2 << 20  // allocated in an interval at most
	wasteBytes   = 16 << 20 // at least, and a quarter of the live data
)

// usage is what the runtime tells of the heap.
type usage struct {
	allocated uint64 // bytes, ever
	live      uint64 // at the last collection
	objects   uint64 // in use now, garbage included
	free      uint64 // kept for new objects
}

// isWasteful reports whether it is worth to collect now, an interval after before.
func (u usage) isWasteful(before usage) bool {
	return u.allocated-before.allocated <= idleBytes && u.objects+u.free > u.live+max(wasteBytes, u.live/4)
}

// ReleaseWhenIdle works until ctx ends.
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
