package failover

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/tcpdial"
)

// pingerLinger is the minimum lifetime of a pinger that was opened in advance.  Otherwise a client that
// connects for each call would cost the member a second handshake each time.
const pingerLinger = time.Minute

// pingers are the proxies with which a router pings members.  All sessions at one address share a proxy, which
// lasts at least as long as they do.  The zero value is ready.
type pingers struct {
	mu  sync.Mutex // guards all, and the users of each pinger
	all map[pingerKey]*pinger
}

type pingerKey struct {
	uri     python.URI
	address netip.AddrPort
}

type pinger struct {
	proxy     *core.Proxy
	owner     *pingers
	key       pingerKey
	users     int
	lingers   atomic.Bool
	isOpening atomic.Bool // it stays set once the member has refused the router's own credentials
}

// acquire returns the pinger of a member at an address, which the caller must release.  It does not resolve the
// member's name, because DNS may have failed, or may lead to another server by now.
func (ps *pingers) acquire(uri python.URI, address netip.AddrPort, opts core.ProxyOptions) *pinger {
	key := pingerKey{uri, address}
	ps.mu.Lock()
	defer ps.mu.Unlock()
	p := ps.all[key]
	if p == nil {
		dial := tcpdial.NewRecorder(opts.Dial).Dial
		opts.Dial = func(ctx context.Context, network, name string) (net.Conn, error) {
			return dial(tcpdial.WithAddress(ctx, address), network, name)
		}
		opts.Backoff = nil // It would answer with the errors of other dials, which resolve the name.
		p = &pinger{proxy: core.NewProxy(uri, opts), owner: ps, key: key}
		if ps.all == nil {
			ps.all = make(map[pingerKey]*pinger)
		}
		ps.all[key] = p
	}
	p.users++
	return p
}

// open makes sure in the background that the pinger has a connection.
func (p *pinger) open(timeout time.Duration) {
	if p.isOpening.Swap(true) {
		return
	}
	if !p.lingers.Swap(true) {
		p.linger()
	}
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		defer cancel()
		err := p.proxy.Ping(ctx) // If it fails, the next PING connects.
		code, isRefused := errcode.OfRefusal(err)
		isTemporary := code == errcode.TooManyConnections || code == errcode.ShuttingDown
		p.isOpening.Store(isRefused && !isTemporary)
	}()
}

// linger makes a timer one of the pinger's users.  The caller must be one too.
func (p *pinger) linger() {
	p.owner.mu.Lock()
	defer p.owner.mu.Unlock()
	p.users++
	time.AfterFunc(pingerLinger, func() {
		p.lingers.Store(false)
		p.release()
	})
}

func (p *pinger) release() {
	p.owner.mu.Lock()
	p.users--
	isLast := p.users == 0
	if isLast {
		delete(p.owner.all, p.key)
	}
	p.owner.mu.Unlock()
	if isLast {
		p.proxy.Close()
	}
}
