package cluster

import (
	"context"
	"fmt"

	"golang.org/x/sync/semaphore"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// lane is the traffic class of a command.  Each lane has its own connection to the leader and its
// own flow control, so a command waits for at most one window of each other lane, however long
// their queues are.  See "Overload" in DESIGN.md.
type lane uint8

const (
	controlLane lane = iota // names, leases, locks, acknowledgements; has no window
	eventLane               // small events and replicated calls
	bulkLane                // commands of any kind above bulkBytes
	lanes
)

const (
	bulkBytes = 16 << 10

	// The leader's windows are just large enough to fill the entries in flight.
	eventWindowBytes = maxInFlight * maxEntryBytes
	bulkWindowBytes  = maxInFlight * maxEventsBytes
)

// hasEvents reports whether commands of the kind append events to topics.
func hasEvents(kind fsm.Kind) bool {
	switch kind {
	case fsm.KindAppend, fsm.KindAppendDelayed, fsm.KindTransactTopics, fsm.KindBury:
		return true
	}
	return false
}

func laneOf(kind fsm.Kind, size int) lane {
	switch {
	case size > bulkBytes:
		return bulkLane
	case hasEvents(kind):
		return eventLane
	}
	return controlLane
}

// window bounds the bytes in flight, first come first served.  The zero value has no bound.
type window struct{ bytes *semaphore.Weighted }

func newWindow(bytes int64) window { return window{semaphore.NewWeighted(bytes)} }

// acquire waits for room.  Its error wraps errNotRun.
func (w window) acquire(ctx context.Context, size int) error {
	if w.tryAcquire(size) || w.bytes.Acquire(ctx, int64(size)) == nil {
		return nil
	}
	return fmt.Errorf("%w: earlier writes are still waiting for the log: %w", errNotRun, context.Cause(ctx))
}

func (w window) tryAcquire(size int) bool { return w.bytes == nil || w.bytes.TryAcquire(int64(size)) }

func (w window) release(size int) {
	if w.bytes != nil {
		w.bytes.Release(int64(size))
	}
}

// uplink is a follower's end of a lane.
type uplink struct {
	links  *transport.Pool
	window window
}

// newUplinks returns the uplinks of all lanes.  The control lane shares its connections with reads
// and renewals.  Each window is one entry larger than the leader's, for the entry that is on the
// wire.
func newUplinks(port *transport.Port, control *transport.Pool, t *timing) [lanes]uplink {
	events, bulk := transport.NewPool(port, t.request, errorOf), transport.NewPool(port, t.request, errorOf)
	events.PingAfter = t.election
	bulk.PingAfter = t.request / 2 // a ping waits behind megabytes
	return [lanes]uplink{
		controlLane: {links: control},
		eventLane:   {events, newWindow(eventWindowBytes + maxEntryBytes)},
		bulkLane:    {bulk, newWindow(bulkWindowBytes + maxEventsBytes)},
	}
}
