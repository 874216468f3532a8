package nameserver

import (
	"context"
	"crypto/tls"
	"strings"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

// maxFlipped bounds for how many servers a probeClient remembers how they answer.
const maxFlipped = 10_000

// probeClient makes the connections of probes.  A server lives whether it answers with TLS or
// without, so that a group can change over one member at a time.
type probeClient struct {
	opts core.ProxyOptions

	mu      sync.Mutex      // guards flipTLS
	flipTLS map[string]bool // by host:port: the server last answered in the way that opts do not ask for
}

func newProbeClient(opts core.ProxyOptions) *probeClient {
	// Every Pyro server reads serpent, not every one has msgpack.
	opts.Serializer, opts.MaxMessageBytes = "serpent", 1<<20
	return &probeClient{opts: opts, flipTLS: map[string]bool{}}
}

// connect is a probe: it connects, asks for the object and pings.  If neither way works, the error
// is that of the configured one.
func (c *probeClient) connect(ctx context.Context, uri python.URI) error {
	other := c.isFlipped(uri)
	err := c.ping(ctx, uri, other)
	if !mayBeTLSMismatch(err) || ctx.Err() != nil {
		return err
	}
	second := c.ping(ctx, uri, !other)
	answered := !mayBeTLSMismatch(second)
	c.setFlipped(uri, answered && !other)
	if answered || other {
		return second
	}
	return err
}

// mayBeTLSMismatch reports whether a probe ended as it does when only one side speaks TLS.  Python
// hangs up then, and a server in Go says why.
func mayBeTLSMismatch(err error) bool {
	return classifyProbe(err) == probeNoAnswer || err != nil && strings.Contains(err.Error(), "requires TLS")
}

func (c *probeClient) ping(ctx context.Context, uri python.URI, flipTLS bool) error {
	proxy := c.proxy(uri, flipTLS)
	// Nothing of a connection that was only for this matters.
	defer func() { _ = proxy.Close() }()
	return proxy.Ping(ctx)
}

// registered asks a daemon for the ids of its objects.
func (c *probeClient) registered(ctx context.Context, daemon python.URI) (ids []string, err error) {
	proxy := c.proxy(daemon, c.isFlipped(daemon))
	defer func() { _ = proxy.Close() }()
	err = proxy.Call(ctx, "registered", &ids)
	return ids, err
}

// proxy returns a proxy for one probe.  The other way verifies nobody, so it sends no credentials.
func (c *probeClient) proxy(uri python.URI, flipTLS bool) *core.Proxy {
	opts := c.opts
	if flipTLS {
		plain := opts.TLS == nil && opts.TLSSource == nil
		opts.TLS, opts.TLSSource, opts.Handshake, opts.Credentials = nil, nil, nil, nil
		if plain {
			opts.TLS = &tls.Config{InsecureSkipVerify: true} // the node knows no authority, and only wants a sign of life
		}
	}
	return core.NewProxy(uri, opts)
}

func (c *probeClient) isFlipped(uri python.URI) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.flipTLS[protocol.Location(uri)]
}

func (c *probeClient) setFlipped(uri python.URI, other bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !other {
		delete(c.flipTLS, protocol.Location(uri))
		return
	}
	if len(c.flipTLS) >= maxFlipped { // most of them have left long ago
		clear(c.flipTLS)
	}
	c.flipTLS[protocol.Location(uri)] = true
}
