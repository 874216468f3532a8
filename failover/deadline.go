package failover

import (
	"context"
	"math/bits"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/patience"
)

// deadlines bound calls, and attempts at them.  A timer for each of them would cost as much as the
// call itself, so calls that begin at about the same time share one.  They are kept by the number
// of bits of the nanoseconds until then.
type deadlines struct {
	endless [64]atomic.Pointer[deadline] // for callers whose contexts never end
	ending  [64]atomic.Pointer[deadline] // for callers whose contexts end together
}

// deadline is a context that ends at a time, or with the contexts of its callers.  It has no
// values.  It is not replaced before its turn is over, or else callers with contexts of their own
// could leave a timer behind for each call.
type deadline struct {
	at      time.Time
	callers <-chan struct{} // Done of their contexts
	calls   atomic.Int32    // so far, if callers is not nil
	busy    bool            // the deadline before this one had the same callers, and more than fewCalls

	begun sync.Once // sets what follows
	context.Context
	cancel context.CancelFunc // never called, since many calls have the context
}

// sharing is which part of its time a call may get in addition.
const sharing = 32

// fewCalls get timers of their own before the next ones share one, if their contexts can end.  A
// timer that is left to fire costs more than one that is stopped.
const fewCalls = 3

// bound returns a context that ends with ctx, and at limit or a little later.  now is the time.
func (d *deadlines) bound(ctx context.Context, now, limit time.Time) (context.Context, context.CancelFunc) {
	left, done := limit.Sub(now), ctx.Done()
	latest := limit.Add(left / sharing)
	places := &d.endless
	if done != nil {
		places = &d.ending
		if own, ok := ctx.Deadline(); ok && own.Before(latest) || ctx.Err() != nil {
			return patience.Until(ctx, limit)
		}
	}
	if left <= 0 {
		return patience.Until(ctx, limit)
	}
	place := &places[bits.Len64(uint64(left))]
	shared := place.Load()
	if shared == nil || shared.at.Before(limit) || done == nil && shared.at.After(latest) {
		busy := shared != nil && shared.callers == done && shared.calls.Load() > fewCalls
		shared = &deadline{at: latest, callers: done, busy: busy}
		place.Store(shared)
	}
	if shared.callers != done || shared.at.After(latest) || done != nil && shared.calls.Add(1) <= fewCalls && !shared.busy {
		return patience.Until(ctx, limit)
	}
	shared.begun.Do(func() {
		parent := context.Background()
		if done != nil {
			parent = withoutValues{ctx}
		}
		shared.Context, shared.cancel = context.WithDeadline(parent, shared.at)
	})
	if ctx == context.Background() {
		return shared.Context, func() {}
	}
	return bounded{shared.Context, ctx}, func() {}
}

// withoutValues is a context that only ends with another one.
type withoutValues struct{ context.Context }

// Value lets package context find out how the other context ends: it asks with a key of type *int.
// Should that change, it would find out by a goroutine.
func (w withoutValues) Value(key any) any {
	if _, ok := key.(*int); !ok {
		return nil
	}
	ends, _ := w.Context.Value(key).(context.Context)
	return ends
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
