package failover

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/evidence"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/tcpdial"
)

// pingerIdleTimeout is how long a connection for keepalives stays open after its last PING.
const pingerIdleTimeout = time.Minute

// keepalive watches one forwarded call.  The call's connection is not multiplexed, and so cannot carry
// a PING.
type keepalive struct {
	group  *routed
	member *replica
	proxy  *core.Proxy       // carries the call
	dials  *tcpdial.Recorder // the dialer of proxy

	// Checks do not overlap, so these need no lock.
	excused int64     // when the call began, or its member last had an excuse for its silence
	noticed time.Time // when the member was last seen to send drain notices
}

// guard returns a context for the session's next call.  It is canceled if the member falls silent.
//
// A oneway call that blocks gets more time, because the earlier ones would be lost with the
// connection.
func (s *session) guard(ctx context.Context, oneway bool) (_ context.Context, stop func()) {
	k := keepalive{group: s.group, member: s.member, proxy: s.proxy, dials: s.dials, excused: s.group.now()}
	pause := k.pause()
	first := pause
	if oneway {
		first += stuckAfter
		k.excused += int64(stuckAfter)
	}

	ctx, cancel := context.WithCancelCause(ctx)
	var check func()
	check = func() {
		switch {
		case ctx.Err() != nil:
		case k.isSilent(ctx):
			cancel(core.ErrSilent)
		default:
			time.AfterFunc(pause, check)
		}
	}
	timer := time.AfterFunc(first, check)
	return ctx, func() {
		timer.Stop()
		cancel(nil)
	}
}

// pause is the time between two checks, and the timeout of a PING.
func (k *keepalive) pause() time.Duration { return k.group.opts.SilenceTimeout / 2 }

// isSilent pings the member unless it has answered recently, and reports whether to give up the call.
func (k *keepalive) isSilent(ctx context.Context) bool {
	g := k.group
	if k.member.heardSince(g.now() - int64(k.pause())) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, k.pause())
	defer cancel()
	err := g.pingers.get(k.member.uri, k.dials.Address(), g.opts.Proxy).Ping(ctx)
	// Under TLS, a proxy's error page looks like a server that does not admit this client.
	isForeignAnswer := errors.Is(err, core.ErrNotAdmitted) && evidence.Of(err) == evidence.None
	if g.passesHealthCheck(err) && !isForeignAnswer {
		k.member.readmit(g.now())
		return false
	}

	// Behind a proxy, only its notices tell a draining member from a lost one.
	if k.proxy.IsDraining() {
		k.noticed = time.Now()
	}
	isDraining := time.Since(k.noticed) < evidence.DrainTimeout
	// A closed port is an excuse too, because a stock server stops without notices.
	if isDraining || evidence.Of(err) != evidence.None {
		k.excused = max(k.excused, g.now())
		return false
	}
	if isSilence(err) {
		return true // The PING has waited for the rest of the timeout, or the host is gone.
	}
	since := g.now() - int64(g.opts.SilenceTimeout)
	return k.excused <= since && !k.member.heardSince(since)
}

// pingers are the proxies with which a router pings the members of a group.  All calls that wait at one
// address share a proxy.  The zero value is ready.
type pingers struct {
	mu       sync.Mutex // guards what follows
	all      map[pingerKey]*pinger
	isClosed bool
}

type pingerKey struct {
	uri     python.URI
	address netip.AddrPort
}

type pinger struct {
	proxy  *core.Proxy
	expiry *time.Timer
}

// get returns a proxy that connects to a member at an address.  It does not resolve the member's name,
// because DNS may have failed, or may lead to another server by now.
func (ps *pingers) get(uri python.URI, address netip.AddrPort, opts core.ProxyOptions) *core.Proxy {
	key, lifetime := pingerKey{uri, address}, pingerIdleTimeout+opts.SilenceTimeout
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if p := ps.all[key]; p != nil {
		p.expiry.Reset(lifetime)
		return p.proxy
	}

	dial := tcpdial.NewRecorder(opts.Dial).Dial
	opts.Dial = func(ctx context.Context, network, name string) (net.Conn, error) {
		return dial(tcpdial.WithAddress(ctx, address), network, name)
	}
	opts.Backoff = nil // It would answer with the errors of other dials, which resolve the name.
	p := &pinger{proxy: core.NewProxy(uri, opts)}
	if ps.isClosed {
		p.proxy.Close()
		return p.proxy
	}
	p.expiry = time.AfterFunc(lifetime, func() { ps.drop(key, p) })
	if ps.all == nil {
		ps.all = make(map[pingerKey]*pinger)
	}
	ps.all[key] = p
	return p.proxy
}

// drop closes a proxy.  It may be called twice.
func (ps *pingers) drop(key pingerKey, p *pinger) {
	ps.mu.Lock()
	if ps.all[key] == p {
		delete(ps.all, key)
	}
	p.expiry.Stop()
	ps.mu.Unlock()
	p.proxy.Close()
}

func (ps *pingers) close() {
	ps.mu.Lock()
	all := ps.all
	ps.all, ps.isClosed = nil, true
	ps.mu.Unlock()
	for key, p := range all {
		ps.drop(key, p)
	}
}
