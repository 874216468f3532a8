package agents

import (
	"errors"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/failover"
)

// maxProxies bounds the idle proxies of a host.  More are open while agents use them.
const maxProxies = 256

// calledAs is the annotation that carries, on each connection, the name that the agent calls.
// Nodes refuse connections to their own services under other names: otherwise anybody who may
// register a name could reach them with the host's permissions.
const calledAs = "PCAS"

// proxyPool holds the proxies of the objects that agents call.  Only agents of one signer share a
// proxy: a session instance belongs to a connection, and one signer must not see what another left
// there.
type proxyPool struct {
	names failover.Resolver
	opts  failover.Options

	mu    sync.Mutex // guards what follows
	open  map[proxyKey]*pooledProxy
	clock uint64 // logical clock for LRU eviction
}

type proxyKey struct{ signer, object string }

type pooledProxy struct {
	*failover.Proxy
	users int
	used  uint64
}

func (all *proxyPool) enter(signer, object string) *pooledProxy {
	all.mu.Lock()
	defer all.mu.Unlock()
	key := proxyKey{signer, object}
	c := all.open[key]
	if c == nil {
		opts := all.opts
		opts.Proxy.ConnectAnnotations = core.Annotations{calledAs: []byte(object)}
		c = &pooledProxy{Proxy: failover.New(object, all.names, opts)}
		all.open[key] = c
	}
	all.clock++
	c.users++
	c.used = all.clock
	return c
}

// leave releases a proxy, and closes the least recently used idle one if the pool is over its
// limit.
func (all *proxyPool) leave(c *pooledProxy) {
	all.mu.Lock()
	c.users--
	var oldest *pooledProxy
	var oldestKey proxyKey
	if len(all.open) > maxProxies {
		for key, other := range all.open {
			if other.users == 0 && (oldest == nil || other.used < oldest.used) {
				oldest, oldestKey = other, key
			}
		}
		delete(all.open, oldestKey)
	}
	all.mu.Unlock()
	if oldest != nil {
		_ = oldest.Close() // always nil
	}
}

func (all *proxyPool) close() error {
	all.mu.Lock()
	defer all.mu.Unlock()
	var errs []error
	for _, c := range all.open {
		errs = append(errs, c.Close())
	}
	clear(all.open)
	return errors.Join(errs...)
}
