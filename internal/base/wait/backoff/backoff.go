// Package backoff is exponential backoff between the attempts of a retry loop.
package backoff

import (
	"context"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// Backoff yields delays that double up to a limit.  It is not safe for concurrent use.
type Backoff struct {
	first, limit, next time.Duration
}

// New returns a Backoff whose delays begin with first, and never exceed limit.
func New(first, limit time.Duration) Backoff {
	first = min(first, limit)
	return Backoff{first: first, limit: limit, next: first}
}

// Next returns the delay before the next attempt.
func (b *Backoff) Next() time.Duration {
	d := b.next
	b.next += min(d, b.limit-d)
	return d
}

// Wait sleeps for the next delay, or until ctx ends.  It returns false if ctx has ended.
func (b *Backoff) Wait(ctx context.Context) bool { return deadline.Sleep(ctx, b.Next()) }

// Reset starts again at the first delay, as after an attempt that succeeded.
func (b *Backoff) Reset() { b.next = b.first }
