package pyrocluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// ConnectOptions configure [Connect].  The zero value is useful.
type ConnectOptions struct {
	// Nodes are the addresses of the nodes, as host:port.  Empty means those of the environment.  With Nodes no
	// context is used, but the variables for TLS and the secret still apply.
	Nodes []string
}

// Cluster is a connection to a cluster.  It is safe for concurrent use, so a program needs only one.
type Cluster struct {
	Names  *naming.Client // names, groups, leases and locks
	Events *events.Client // topics and consumer groups

	toGroups failover.Options

	mu      sync.Mutex // guards what follows
	proxies map[string]*failover.Proxy
	closed  bool
}

// Connect connects to the cluster that the environment names, see the package comment.  It returns once a node has
// answered, and ctx bounds only that wait.  The error is [naming.ErrNoNameServer] if none does.  Close the
// cluster after use.
func Connect(ctx context.Context, opts ConnectOptions) (_ *Cluster, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("pyrocluster: connect: %w", err)
		}
	}()
	env, err := readEnvironment(opts.Nodes)
	if err != nil {
		return nil, err
	}
	c := &Cluster{proxies: map[string]*failover.Proxy{}}
	if c.Names, err = naming.Locate(ctx, env.Nodes, naming.ClientOptions{Timeout: env.Timeout, Proxy: env.toNodes}); err != nil {
		return nil, err
	}
	if c.Events, err = events.NewClient(env.Nodes, events.ClientOptions{Proxy: env.toNodes}); err != nil {
		return nil, errors.Join(err, c.Names.Close())
	}
	c.toGroups = failover.Options{CallTimeout: env.Timeout, Proxy: core.ProxyOptions{
		TLSSource: env.toNodes.TLSSource, TLSCommonName: env.toNodes.TLSCommonName, ServerToken: c.Names.ServerToken,
	}}
	return c, nil
}

// Proxy returns the proxy for the group or replicated object with this name.  It looks the name up at its first call.
// All callers share one proxy for each name, which [Cluster.Close] closes, so do not close it yourself.
func (c *Cluster) Proxy(name string) *failover.Proxy {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.proxies[name]
	if p == nil {
		p = failover.New(name, c.Names, c.toGroups)
		c.proxies[name] = p
		if c.closed {
			p.Close() // Its calls return core.ErrClosed, like those of the other proxies.
		}
	}
	return p
}

// ProxyOptions returns what a proxy needs to call the servers of this cluster: TLS, and tokens in place of the
// secret.  Pass it to [core.NewProxy], or to [failover.New] for a proxy with other options than [Cluster.Proxy] has.
func (c *Cluster) ProxyOptions() core.ProxyOptions { return c.toGroups.Proxy }

// Close closes the proxies and both clients.  It first waits for events that are still being published.
func (c *Cluster) Close() error {
	c.mu.Lock()
	wasClosed := c.closed
	c.closed = true
	proxies := slices.Collect(maps.Values(c.proxies))
	c.mu.Unlock()
	if wasClosed {
		return nil
	}
	var errs []error
	for _, p := range proxies {
		errs = append(errs, p.Close())
	}
	return errors.Join(append(errs, c.Events.Close(), c.Names.Close())...)
}
