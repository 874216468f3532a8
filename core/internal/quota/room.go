package quota

import (
	"context"

	"golang.org/x/sync/semaphore"
)

// room is what a client may have of something, through all its connections together.  Those who
// wait for it get it in the order in which they came.
type room struct {
	limit int
	left  *semaphore.Weighted
}

func newRoom(limit int) *room { return &room{limit, semaphore.NewWeighted(int64(limit))} }

func (r *room) give(n int) { r.left.Release(int64(n)) }

// take waits until there is room for n, and returns how much was taken: no more than there is in
// all, and nothing if ctx ended.
func (c *Conn) take(ctx context.Context, r *room, n int) int {
	n = min(n, r.limit)
	if r.left.TryAcquire(int64(n)) {
		return n
	}
	if c.t.opts.Slowed != nil {
		c.t.opts.Slowed()
	}
	if c.Waits != nil {
		defer c.Waits()()
	}
	if r.left.Acquire(ctx, int64(n)) != nil {
		return 0
	}
	return n
}

// TakeMemory waits until the client may have n bytes more for its requests.  It returns how many
// have to be given back.
func (c *Conn) TakeMemory(ctx context.Context, n int) int { return c.take(ctx, c.common.memory, n) }

// GiveMemory may be called after Leave, as EndBeside.
func (c *Conn) GiveMemory(n int) { c.common.memory.give(n) }

// BeginBeside waits until the client may have one more call run beside a shared connection.  It
// returns what EndBeside has to be told.
func (c *Conn) BeginBeside(ctx context.Context) int { return c.take(ctx, c.common.calls, 1) }

// EndBeside is called when such a call has ended.
func (c *Conn) EndBeside(n int) { c.common.calls.give(n) }
