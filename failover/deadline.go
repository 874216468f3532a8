package failover

import (
	"context"
	"math/bits"
	"sync/atomic"
	"time"
)

// deadlines bound calls that nobody else bounds.  A timer for each of them would cost as much as
// the call itself, so calls that begin at about the same time share one.
type deadlines struct {
	latest [64]atomic.Pointer[deadline] // by the number of bits of the nanoseconds until then
}

// deadline is a context that ends at a time.  Nobody cancels it, since many calls have it.
type deadline struct {
	context.Context
	at     time.Time
	cancel context.CancelFunc
}

// sharing is which part of its time a call may get in addition.
const sharing = 32

// bound returns a context that ends at limit, or a little later if ctx never ends by itself.
func (d *deadlines) bound(ctx context.Context, limit time.Time) (context.Context, context.CancelFunc) {
	left := time.Until(limit)
	if ctx.Done() != nil || left <= 0 {
		return context.WithDeadline(ctx, limit)
	}
	place := &d.latest[bits.Len64(uint64(left))]
	shared := place.Load()
	if shared == nil || shared.at.Before(limit) || shared.at.Sub(limit) > left/sharing {
		shared = &deadline{at: limit.Add(left / sharing)}
		shared.Context, shared.cancel = context.WithDeadline(context.Background(), shared.at)
		place.Store(shared)
	}
	if ctx == context.Background() {
		return shared.Context, func() {}
	}
	return bounded{shared.Context, ctx}, func() {}
}

// bounded is a context with the end of one and the values of another.
type bounded struct {
	context.Context
	values context.Context
}

func (b bounded) Value(key any) any {
	if v := b.Context.Value(key); v != nil {
		return v // by which package context finds out how it ends
	}
	return b.values.Value(key)
}
