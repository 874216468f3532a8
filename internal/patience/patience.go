// Package patience bounds how long a call may wait, at no cost for a call that does not wait.  It
// also has the pause between two attempts.
package patience

import (
	"context"
	"sync"
	"time"
)

// patience is a context whose timer is started when somebody asks for its end.
type patience struct {
	context.Context
	deadline time.Time

	mu     sync.Mutex // guards what follows
	timed  context.Context
	cancel context.CancelFunc
	over   bool // cancel was called
}

// Limit is context.WithTimeout for calls that mostly never look at Done.  It costs neither a timer
// nor the locks of ctx until somebody does.
func Limit(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	return Until(ctx, time.Now().Add(d))
}

// Until is [Limit] with a deadline.
func Until(ctx context.Context, deadline time.Time) (context.Context, context.CancelFunc) {
	p := &patience{Context: ctx, deadline: deadline}
	return p, p.end
}

// Parts returns what [Limit] or [Until] made ctx of, for code that has a cheaper timer, such as the
// deadline of a socket.  That code does not hear of the CancelFunc.  For any other context, Parts
// returns ctx itself and the zero time.
func Parts(ctx context.Context) (parent context.Context, deadline time.Time) {
	if p, ok := ctx.(*patience); ok {
		return p.Context, p.deadline
	}
	return ctx, time.Time{}
}

func (p *patience) end() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.over = true; p.cancel != nil {
		p.cancel()
	}
}

func (p *patience) begun() context.Context {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.timed == nil {
		if p.timed, p.cancel = context.WithDeadline(p.Context, p.deadline); p.over {
			p.cancel()
		}
	}
	return p.timed
}

func (p *patience) Deadline() (time.Time, bool) {
	if d, ok := p.Context.Deadline(); ok && d.Before(p.deadline) {
		return d, true
	}
	return p.deadline, true
}

func (p *patience) Done() <-chan struct{} { return p.begun().Done() }

// Err is never nil after the deadline, so it agrees with the timers of those who use [Parts].
func (p *patience) Err() error {
	p.mu.Lock()
	untouched := p.timed == nil && !p.over
	p.mu.Unlock()
	switch {
	case time.Until(p.deadline) <= 0:
		<-p.Done() // its timer is about to fire, if it has not yet
	case untouched && p.Context.Err() == nil:
		return nil
	}
	return p.begun().Err()
}

// Value asks the context with the timer if there is one: package context finds the cause of its end
// that way, and whom to tell.
func (p *patience) Value(key any) any {
	p.mu.Lock()
	timed := p.timed
	p.mu.Unlock()
	if timed != nil {
		return timed.Value(key)
	}
	return p.Context.Value(key)
}

// Pause waits for d, or until ctx ends.  It returns false if ctx has ended.
func Pause(ctx context.Context, d time.Duration) bool {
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
