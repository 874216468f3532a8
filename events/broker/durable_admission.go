package broker

import (
	"context"
	"math"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/servedcall"
)

// The bounds of admission control. A window keeps the log busy, and is committed well within
// applyTimeout.
const (
	smallWindowBytes = 1 << 20
	smallQueueBytes  = 16 << 20
	bulkWindowBytes  = 3 * protocol.MaxAppendBytes
	bulkQueueBytes   = 64 << 20

	// maxQueueTime bounds the wait for admission. Together with applyTimeout it stays below the Go
	// client's timeout for a reply.
	maxQueueTime = 8 * time.Second
)

// admit is the admission control for publishers of durable topics. It waits until the appends of one
// call may go to the log, and the caller releases the ticket when they have ended. A call is refused
// as a whole and before it has any effect, so the error tells the client that it was not executed.
func (d *durable) admit(ctx context.Context, appends ...fsm.Command) (ticket, error) {
	size := 0
	for i := range appends {
		for _, e := range appends[i].Events {
			size += protocol.EventOverhead + len(e.ID) + len(e.Key) + len(e.Data)
		}
	}
	g := d.small
	if size > protocol.BulkBytes {
		g = d.bulk
	}
	if !g.enter(ctx, size) {
		d.counters.refused.Add(1)
		return ticket{}, &servedcall.NotRunError{Err: protocol.Overloaded()}
	}
	return ticket{g, size}, nil
}

// ticket is the place of an admitted call in the window of a gate.
type ticket struct {
	gate *gate
	size int
}

func (t ticket) release() { t.gate.leave(t.size) }

// gate is a window of bytes in flight, with a bounded FIFO queue before it. It is safe for
// concurrent use.
type gate struct {
	windowBytes, queueBytes int
	window                  *semaphore.Weighted

	mu     sync.Mutex // guards what follows
	queued int        // bytes
	drain  drainRate
}

func newGate(windowBytes, queueBytes int) *gate {
	return &gate{windowBytes: windowBytes, queueBytes: queueBytes, window: semaphore.NewWeighted(int64(windowBytes))}
}

// weight caps a size at that of the window, so that a larger call can still pass, alone.
func (g *gate) weight(size int) int64 { return int64(min(size, g.windowBytes)) }

// enter reports whether a call got into the window. It fails at once if the queue is full, or too
// slow for the caller's deadline. If the queue turns out slower than predicted, it fails before that
// deadline: after a timeout the caller would not know that nothing was published.
func (g *gate) enter(ctx context.Context, size int) bool {
	if g.window.TryAcquire(g.weight(size)) {
		return true
	}
	timeout := maxQueueTime
	if end, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(end)/4*3)
	}
	if !g.enqueue(size, timeout) {
		return false
	}
	defer g.dequeue(size)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return g.window.Acquire(ctx, g.weight(size)) == nil
}

// enqueue reports whether a call fits into the queue, and is expected to be committed within
// timeout. An empty queue takes any call, which keeps the window full and the estimate current.
func (g *gate) enqueue(size int, timeout time.Duration) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.queued == 0 {
		g.drain.resume()
	} else if g.queued+size > g.queueBytes || g.drain.timeFor(g.windowBytes+g.queued+size) > timeout {
		return false
	}
	g.queued += size
	return true
}

func (g *gate) dequeue(size int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.queued -= size
}

func (g *gate) leave(size int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.queued > 0 {
		g.drain.add(size)
	}
	g.window.Release(g.weight(size))
}

func (g *gate) queuedBytes() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.queued
}

// drainRate is an exponentially weighted average of a gate's throughput. It counts only the time in
// which calls are queued, since it would otherwise measure the demand and not the capacity.
type drainRate struct {
	bytes, seconds float64
	updated        time.Time
}

const (
	drainHalfLife  = 2 * time.Second
	minDrainSample = 250 * time.Millisecond // a shorter sample is ignored, so an old estimate expires as it decays
)

// resume skips the time since the last update.
func (r *drainRate) resume() { r.age() }

// add counts bytes that have drained since the last update.
func (r *drainRate) add(bytes int) {
	elapsed := r.age()
	r.bytes, r.seconds = r.bytes+float64(bytes), r.seconds+elapsed.Seconds()
}

func (r *drainRate) age() (elapsed time.Duration) {
	now := time.Now()
	elapsed, r.updated = now.Sub(r.updated), now
	decay := math.Exp2(-elapsed.Seconds() / drainHalfLife.Seconds())
	r.bytes, r.seconds = r.bytes*decay, r.seconds*decay
	return elapsed
}

// timeFor predicts how long bytes take to drain. It returns 0 without an estimate.
func (r *drainRate) timeFor(bytes int) time.Duration {
	if r.seconds < minDrainSample.Seconds() {
		return 0
	}
	return time.Duration(float64(bytes) / r.bytes * r.seconds * float64(time.Second))
}
