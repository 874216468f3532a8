package events

import (
	"slices"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// maxSharing is how many durable subscriptions share a connection: a node runs up to 1,024 calls of
// a connection at once, and each subscription has one that waits for events.
const maxSharing = 500

// sharedProxies are the connections by which the durable subscriptions of a client ask for events.
// When another node leads, thousands of subscriptions go there at once, and only some connections
// are new.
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

// take returns a proxy for a node, which release gives back.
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
