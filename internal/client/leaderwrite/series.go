package leaderwrite

import (
	"context"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/failover"
)

// Series gives idempotency keys to sequential calls that must never be applied out of order.  Once a
// call is applied, the nodes reject earlier calls that are still in flight.  The keys of
// [Client.Number] do not promise that: they share a session, whose floor cannot pass any older call
// in flight.  So each series has its own session.
type Series struct {
	numbers failover.Numbers
}

// Number returns a context whose call has an idempotency key.  Call end before the next call.
func (s *Series) Number(ctx context.Context) (keyed context.Context, end func()) {
	number, end := s.numbers.Next()
	return number.Context(ctx), end
}

// idleSeries is a pool of unused series.  Reuse matters because the nodes keep each session for an
// hour, and evict other clients' sessions when there are too many.
type idleSeries struct {
	mu   sync.Mutex // guards list
	list []*Series
}

// BeginSeries returns a series that is the caller's alone until it calls [Client.EndSeries].
func (c *Client) BeginSeries() *Series {
	c.idle.mu.Lock()
	defer c.idle.mu.Unlock()
	if len(c.idle.list) == 0 {
		return new(Series)
	}
	last := len(c.idle.list) - 1
	s := c.idle.list[last]
	c.idle.list = c.idle.list[:last]
	return s
}

// EndSeries takes back a series whose calls have all ended.
func (c *Client) EndSeries(s *Series) {
	c.idle.mu.Lock()
	defer c.idle.mu.Unlock()
	c.idle.list = append(c.idle.list, s)
}
