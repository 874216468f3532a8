package truth

import (
	"context"
	"crypto/tls"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/simnet"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// load is what the callers do.
type load struct {
	rate        float64 // calls a second; at 0 the callers rest
	method      string
	order       order
	raiseShare  float64
	cancelShare float64 // the share of calls that their callers no longer need and cancel at once
}

// experience counts the outcomes of calls.
type experience struct{ answered, raised, unanswered int }

func (e experience) share(n int) float64 {
	return float64(n) / float64(max(e.answered+e.raised+e.unanswered, 1))
}

func (e experience) String() string {
	return fmt.Sprintf("%d calls succeeded, %d raised, and %d had no answer", e.answered, e.raised, e.unanswered)
}

const (
	callersHost = "127.0.2.2"
	callersName = "webshop"
)

// callers call a service at random times, whether or not it answers.
type callers struct {
	*service
	timeout time.Duration
	// stock callers look the name up for each call, send no deadline, and hang up at their timeout.
	stock bool
	// tls is what they show to the nodes.  It is replaced when they get another certificate.
	tls   atomic.Pointer[tls.Config]
	names *naming.Client
	dial  core.ProxyOptions // for the members

	mu   sync.Mutex // guards what follows
	load load
	seen experience
}

func (c *callers) start() {
	ctx, cancel := context.WithCancel(context.Background())
	dice := rand.New(rand.NewPCG(c.dice.Uint64(), 0))
	sockets := c.net.Start(callersHost)
	c.dial = core.ProxyOptions{Dial: sockets.Dial}
	c.tls.Store(c.tlsConfig(callersName, year))
	var err error
	c.names, err = naming.NewClient(c.nodes, naming.ClientOptions{Proxy: core.ProxyOptions{Dial: sockets.Dial, TLSSource: c.tls.Load}})
	c.must(err)
	proxy := failover.New(c.name, c.names, failover.Options{Proxy: c.dial, CallTimeout: c.timeout})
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
			calls.Go(func() { c.call(ctx, proxy, l.method, l.order, cancels) })
		}
	})
	c.t.Cleanup(func() {
		cancel()
		calls.Wait()
		proxy.Close()
		c.names.Close()
	})
}

func (c *callers) call(ctx context.Context, proxy *failover.Proxy, method string, o order, cancels bool) {
	cancelAfter := c.timeout
	if cancels {
		cancelAfter, o.Hang = 50*time.Millisecond, true
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if c.stock || cancels {
		defer time.AfterFunc(cancelAfter, cancel).Stop()
	}

	var err error
	if c.stock {
		err = c.callAsStock(ctx, method, o)
	} else {
		err = proxy.Call(ctx, method, nil, o)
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

func (c *callers) callAsStock(ctx context.Context, method string, o order) error {
	entry, err := c.names.Lookup(ctx, c.name)
	if err != nil {
		return err
	}
	opts := c.dial
	opts.Plain = true
	p := core.NewProxy(entry.URI, opts)
	defer p.Close()
	return p.Call(ctx, method, nil, o)
}

// pathsTo returns the paths between the callers and some hosts.
func pathsTo(hosts ...string) (paths []simnet.Path) {
	for _, host := range hosts {
		paths = append(paths, simnet.Path{From: callersHost, To: host}, simnet.Path{From: host, To: callersHost})
	}
	return paths
}

// useCertificate gives the callers another certificate, and makes them connect to the nodes again.
func (c *callers) useCertificate(left time.Duration) {
	c.tls.Store(c.tlsConfig(callersName, left))
	for i := range c.nodes {
		c.net.Reset(pathsTo(nodeHost(i))...)
	}
}

// loseMembers cuts the callers off from the first members, until the service is repaired.
func (c *callers) loseMembers(count int) {
	for _, m := range c.members[:count] {
		context.AfterFunc(c.repaired, c.net.Cut(pathsTo(m.ip)...))
	}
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
