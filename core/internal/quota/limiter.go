package quota

import (
	"context"

	"golang.org/x/sync/semaphore"
)

// limiter is a weighted FIFO semaphore that all connections of a client share.
type limiter struct {
	limit int
	left  *semaphore.Weighted
}

func newLimiter(limit int) *limiter { return &limiter{limit, semaphore.NewWeighted(int64(limit))} }

func (r *limiter) give(n int) { r.left.Release(int64(n)) }

// take acquires n, or the whole limit if that is less, and returns the amount.  It returns 0 if ctx
// ends first.
func (c *Conn) take(ctx context.Context, r *limiter, n int) int {
	n = min(n, r.limit)
	if r.left.TryAcquire(int64(n)) {
		return n
	}
	if c.t.opts.Slowed != nil {
		c.t.opts.Slowed()
	}
	if c.OnWait != nil {
		defer c.OnWait()()
	}
	if r.left.Acquire(ctx, int64(n)) != nil {
		return 0
	}
	return n
}

// TakeMemory waits until it can reserve n bytes of the client's memory quota.  It returns the amount
// to pass to GiveMemory.
func (c *Conn) TakeMemory(ctx context.Context, n int) int { return c.take(ctx, c.usage.memory, n) }

// GiveMemory returns what TakeMemory took.  Like EndAsync, it may be called after Leave.
func (c *Conn) GiveMemory(n int) { c.usage.memory.give(n) }

// TryBeginAsync reports whether the client may start another asynchronous call on a multiplexed
// connection.  If so, EndAsync must follow.
func (c *Conn) TryBeginAsync() bool {
	if c.usage.calls.left.TryAcquire(1) {
		return true
	}
	if c.t.opts.Slowed != nil {
		c.t.opts.Slowed()
	}
	return false
}

// EndAsync releases the permit that TryBeginAsync took.
func (c *Conn) EndAsync() { c.usage.calls.give(1) }

// BeginAsyncOneway waits until the client may start another asynchronous oneway call.  Oneway calls
// have a separate limit, so they never wait for calls that only the client can end.  Pass the result
// to EndAsyncOneway.
func (c *Conn) BeginAsyncOneway(ctx context.Context) int { return c.take(ctx, c.usage.oneways, 1) }

// EndAsyncOneway releases the permits that BeginAsyncOneway took.
func (c *Conn) EndAsyncOneway(n int) { c.usage.oneways.give(n) }
