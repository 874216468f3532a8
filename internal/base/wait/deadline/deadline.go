// Package deadline bounds and times waits cheaply: contexts whose timer starts only when somebody
// waits, a sleep that a context ends, and periodic ticks that the whole process shares.
package deadline

import (
	"context"
	"sync"
	"time"
)

// lazyContext is a context with a deadline whose timer starts at the first call of Done.
type lazyContext struct {
	context.Context
	deadline time.Time

	mu       sync.Mutex // guards what follows
	timed    context.Context
	cancel   context.CancelFunc
	canceled bool
}

// After is context.WithTimeout for calls that seldom wait.  It costs neither a timer nor the locks
// of ctx until somebody calls Done.
func After(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	return At(ctx, time.Now().Add(d))
}

// At is [After] with a point in time.
func At(ctx context.Context, deadline time.Time) (context.Context, context.CancelFunc) {
	c := &lazyContext{Context: ctx, deadline: deadline}
	return c, c.stop
}

// Parts returns the parent and the deadline of a context from [After] or [At].  It is for code that
// has a cheaper timer, such as a socket deadline.  Such code does not notice a call of the
// CancelFunc.  For any other context, Parts returns ctx itself and the zero time.
func Parts(ctx context.Context) (parent context.Context, deadline time.Time) {
	if c, ok := ctx.(*lazyContext); ok {
		return c.Context, c.deadline
	}
	return ctx, time.Time{}
}

func (c *lazyContext) stop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.canceled = true
	if c.cancel != nil {
		c.cancel()
	}
}

// started returns the context with the timer, which it starts if necessary.
func (c *lazyContext) started() context.Context {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.timed == nil {
		c.timed, c.cancel = context.WithDeadline(c.Context, c.deadline)
		if c.canceled {
			c.cancel()
		}
	}
	return c.timed
}

func (c *lazyContext) Deadline() (time.Time, bool) {
	if d, ok := c.Context.Deadline(); ok && d.Before(c.deadline) {
		return d, true
	}
	return c.deadline, true
}

func (c *lazyContext) Done() <-chan struct{} { return c.started().Done() }

// Err is never nil after the deadline, so it agrees with the timers that callers of [Parts] set.
func (c *lazyContext) Err() error {
	c.mu.Lock()
	untouched := c.timed == nil && !c.canceled
	c.mu.Unlock()
	switch {
	case time.Until(c.deadline) <= 0:
		<-c.Done() // its timer is about to fire, if it has not yet
	case untouched && c.Context.Err() == nil:
		return nil
	}
	return c.started().Err()
}

// Value delegates to the timed context once that exists.  Package context uses Value to find the
// cause of a cancellation, and the parent to register a child with.
func (c *lazyContext) Value(key any) any {
	c.mu.Lock()
	timed := c.timed
	c.mu.Unlock()
	if timed != nil {
		return timed.Value(key)
	}
	return c.Context.Value(key)
}

// Sleep waits for d, or until ctx ends.  It returns false if ctx has ended.
func Sleep(ctx context.Context, d time.Duration) bool {
	if d > 0 {
		timer := time.NewTimer(d)
		defer timer.Stop()
		select {
		case <-timer.C:
		case <-ctx.Done():
		}
	}
	return ctx.Err() == nil
}
