package quota

import (
	"context"

	"golang.org/x/sync/semaphore"
)

// limiter is what a client may have of something, through all its connections together.  Those who
// wait for it get it in the order in which they came.
type limiter struct {
	limit int
	left  *semaphore.Weighted
}

func newLimiter(limit int) *limiter { return &limiter{limit, semaphore.NewWeighted(int64(limit))} }

func (r *limiter) give(n int) { r.left.Release(int64(n)) }

// take waits until there is room for n, and returns how much was taken: no more than there is in
// all, and nothing if ctx ended.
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

// TakeMemory waits until the client may have n bytes more for its requests.  It returns how many
// have to be given back.
func (c *Conn) TakeMemory(ctx context.Context, n int) int { return c.take(ctx, c.usage.memory, n) }

// GiveMemory may be called after Leave, as EndBeside.
func (c *Conn) GiveMemory(n int) { c.usage.memory.give(n) }

// BeginAsync waits until the client may have one more call run beside a shared connection.  It
// returns what EndBeside has to be told.
func (c *Conn) BeginAsync(ctx context.Context) int { return c.take(ctx, c.usage.calls, 1) }

// EndAsync is called when such a call has ended.
func (c *Conn) EndAsync(n int) { c.usage.calls.give(n) }
