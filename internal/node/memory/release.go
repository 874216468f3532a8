// Package memory tunes the garbage collector of a process that runs nodes: it collects less while
// they load their state or are busy with a small heap, and returns
// memory to the system when they are idle.
package memory

import (
	"context"
	"os"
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
	return u.isIdle(before) && u.objects+u.free > u.live+max(wasteBytes, u.live/4)
}

func (u usage) isIdle(before usage) bool { return u.allocated-before.allocated <= idleBytes }

// A busy node with a small state would collect many times a second, so its heap may grow by up to
// headroomBytes between collections.  maxBusyPercent bounds the overshoot if the state grows suddenly.
const (
	headroomBytes  = 48 << 20
	defaultPercent = 100
	maxBusyPercent = 400
)

// gcPercent returns the value of GOGC for the next interval.  It has few steps, since each change
// stops the world.
func (u usage) gcPercent(before usage) int {
	if u.isIdle(before) {
		return defaultPercent
	}
	heaps := int(headroomBytes / max(u.live, 1))
	return max(100*min(heaps, maxBusyPercent/100), defaultPercent)
}

// Tune adapts the collector to the load until ctx ends.  It returns unused memory to the operating system
// whenever the program is idle.  Unless GOGC is set, it gives a small heap more room while the program is busy.
func Tune(ctx context.Context) {
	isFixed, percent := os.Getenv("GOGC") != "", defaultPercent
	setPercent := func(wanted int) {
		if !isFixed && wanted != percent {
			percent = wanted
			debug.SetGCPercent(percent)
		}
	}
	defer setPercent(defaultPercent)
	samples := []metrics.Sample{
		{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/memory/classes/heap/free:bytes"},
	}
	for before := (usage{}); deadline.WaitTick(ctx, idleInterval); {
		metrics.Read(samples)
		now := usage{samples[0].Value.Uint64(), samples[1].Value.Uint64(), samples[2].Value.Uint64(), samples[3].Value.Uint64()}
		setPercent(now.gcPercent(before))
		if now.isWasteful(before) {
			debug.FreeOSMemory()
		}
		before = now
	}
}
