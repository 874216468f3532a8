package events

import (
	"slices"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// maxSharing is the number of durable subscribers that share a connection. Each has one long poll
// in flight, and a node runs up to 1,024 calls of a connection at once.
const maxSharing = 500

// sharedProxies pools the connections on which the durable subscribers of a client poll. After an
// election, thousands of subscribers then move to the new leader over a few connections.
type sharedProxies struct {
	opts core.ProxyOptions

	mu  sync.Mutex
	all []*sharedProxy
}

type sharedProxy struct {
	*core.Proxy
	node  python.URI
	users int // sharedProxies.mu guards it
}

// take returns a proxy for a node. The caller must release it.
func (s *sharedProxies) take(node python.URI) *sharedProxy {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.IndexFunc(s.all, func(p *sharedProxy) bool { return p.node == node && p.users < maxSharing })
	if i < 0 {
		i = len(s.all)
		s.all = append(s.all, &sharedProxy{Proxy: core.NewProxy(node, s.opts), node: node})
	}
	s.all[i].users++
	return s.all[i]
}

func (s *sharedProxies) release(p *sharedProxy) {
	s.mu.Lock()
	p.users--
	last := p.users == 0
	if last {
		s.all = slices.DeleteFunc(s.all, func(x *sharedProxy) bool { return x == p })
	}
	s.mu.Unlock()
	if last {
		p.Close()
	}
}
