package truth

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/deadline"
)

// load is what the callers do.
type load struct {
	rate        float64 // calls a second; at 0 the callers rest
	order       order
	raiseShare  float64
	cancelShare float64 // of the calls, which their callers cancel at once, because they need them no more
}

// experience counts the outcomes of calls.
type experience struct{ answered, raised, unanswered int }

func (e experience) share(n int) float64 {
	return float64(n) / float64(max(e.answered+e.raised+e.unanswered, 1))
}

func (e experience) String() string {
	return fmt.Sprintf("%d calls succeeded, %d raised, and %d had no answer", e.answered, e.raised, e.unanswered)
}

// callers call a service at random times, whether or not it answers.
type callers struct {
	*service
	timeout time.Duration
	// stock callers look the name up for each call, send no deadline, and hang up at their timeout.
	stock bool

	mu   sync.Mutex // guards what follows
	load load
	seen experience
}

func (c *callers) start() {
	ctx, cancel := context.WithCancel(context.Background())
	dice := rand.New(rand.NewPCG(c.dice.Uint64(), 0))
	proxy := failover.New(c.name, c.client, failover.Options{Proxy: c.proxy, CallTimeout: c.timeout})
	var calls sync.WaitGroup
	calls.Go(func() {
		for {
			l := c.currentLoad()
			pause := time.Duration(dice.ExpFloat64() / max(l.rate, 1) * float64(time.Second))
			if !deadline.Sleep(ctx, pause) {
				return
			}
			if l.rate == 0 {
				continue
			}
			l.order.Raise = dice.Float64() < l.raiseShare
			cancels := dice.Float64() < l.cancelShare
			calls.Go(func() { c.call(ctx, proxy, l.order, cancels) })
		}
	})
	c.t.Cleanup(func() {
		cancel()
		calls.Wait()
		proxy.Close()
	})
}

func (c *callers) call(ctx context.Context, proxy *failover.Proxy, o order, cancels bool) {
	patience := c.timeout
	if cancels {
		patience, o.Hang = 50*time.Millisecond, true
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if c.stock || cancels {
		defer time.AfterFunc(patience, cancel).Stop()
	}

	var err error
	if c.stock {
		err = c.callAsStock(ctx, o)
	} else {
		err = proxy.Call(ctx, "work", nil, o)
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case cancels:
	case err == nil:
		c.seen.answered++
	case strings.Contains(err.Error(), errDatabase.Error()):
		c.seen.raised++
	default:
		c.seen.unanswered++
	}
}

func (c *callers) callAsStock(ctx context.Context, o order) error {
	entry, err := c.client.Lookup(ctx, c.name)
	if err != nil {
		return err
	}
	opts := c.proxy
	opts.Plain = true
	p := core.NewProxy(entry.URI, opts)
	defer p.Close()
	return p.Call(ctx, "work", nil, o)
}

func (c *callers) currentLoad() load {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.load
}

func (c *callers) change(edit func(*load)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	edit(&c.load)
}

// take returns the outcomes since it was last called.
func (c *callers) take() experience {
	c.mu.Lock()
	defer c.mu.Unlock()
	seen := c.seen
	c.seen = experience{}
	return seen
}
