package callmeta

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// Progress watches whether a large reply is arriving on the connection of a call.
type Progress struct {
	mu     sync.Mutex // guards what follows
	pieces *atomic.Uint64
	seen   uint64
	timer  *time.Timer
}

// Follow gives p the counter of the connection that carries the call.
func (p *Progress) Follow(pieces *atomic.Uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pieces, p.seen = pieces, pieces.Load()
}

// renew restarts the timer if a piece has arrived since its start, and reports whether it did.
func (p *Progress) renew(limit time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.pieces == nil || p.pieces.Load() == p.seen {
		return false
	}
	p.seen = p.pieces.Load()
	p.timer.Reset(limit)
	return true
}

// WithSilenceLimit is like [context.WithTimeout] for one call on a multiplexed connection, except that
// the limit starts again while pieces of replies arrive.  Those of other calls count too, since the
// reply may be queued behind them.  The context's cause is [context.DeadlineExceeded].
func WithSilenceLimit(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	limited, cancel := context.WithCancelCause(ctx)
	p := new(Progress)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.timer = time.AfterFunc(limit, func() {
		if limited.Err() == nil && !p.renew(limit) {
			cancel(context.DeadlineExceeded)
		}
	})
	ctx, meta := Extend(limited)
	meta.Progress = p
	return ctx, func() {
		cancel(nil)
		p.timer.Stop()
	}
}
