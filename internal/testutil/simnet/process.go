package simnet

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"strconv"
	"syscall"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// Process owns sockets on a host.
type Process struct {
	net  *Network
	host string
	dead bool
}

// Start returns a new process on the host with that IP address or name.
func (n *Network) Start(host string) *Process { return &Process{net: n, host: host} }

// Kill closes the sockets of p, as the kernel does for a process that has ended.
func (p *Process) Kill() { p.end(false) }

// Vanish is Kill by a power cut: the peers of p are not told.
func (p *Process) Vanish() { p.end(true) }

func (p *Process) end(silently bool) {
	p.net.mu.Lock()
	defer p.net.mu.Unlock()
	p.dead = true
	for _, l := range p.net.listeners {
		if l.owner == p {
			l.closeLocked()
		}
	}
	for c := range p.net.conns {
		if c.owner == p {
			c.peer.silent = c.peer.silent || silently
			c.closeLocked()
		}
	}
}

// backlog is how many connections may wait for Accept.
const backlog = 128

type listener struct {
	owner   *Process
	address net.Addr
	waiting chan *conn
}

// Listen listens on host:port.  Port 0 is an ephemeral one.
func (p *Process) Listen(_ context.Context, address string) (net.Listener, error) {
	p.net.mu.Lock()
	defer p.net.mu.Unlock()
	host, port, err := net.SplitHostPort(address)
	if port == "0" {
		address = p.net.ephemeralLocked(host)
	}
	if err != nil || p.dead || p.net.listeners[address] != nil {
		return nil, opError("listen", cmp.Or[error](err, syscall.EADDRINUSE))
	}
	l := &listener{p, addrOf(address), make(chan *conn, backlog)}
	p.net.listeners[address] = l
	return l, nil
}

func (l *listener) Accept() (net.Conn, error) {
	if c, ok := <-l.waiting; ok {
		return c, nil
	}
	return nil, opError("accept", net.ErrClosed)
}

func (l *listener) Addr() net.Addr { return l.address }

func (l *listener) Close() error {
	l.owner.net.locked(l.closeLocked)
	return nil
}

func (l *listener) closeLocked() {
	if all := l.owner.net.listeners; all[l.address.String()] == l {
		delete(all, l.address.String())
		close(l.waiting)
		for c := range l.waiting {
			c.closeLocked()
		}
	}
}

// Dial is [net.Dialer.DialContext].  It takes a round trip, and retries during a partition.
func (p *Process) Dial(ctx context.Context, _, address string) (net.Conn, error) {
	to, _, _ := net.SplitHostPort(address)
	n, out, back := p.net, Path{p.host, to}, Path{to, p.host}
	var wait time.Duration
	n.locked(func() {
		n.countDialLocked(out, address)
		wait = n.transitLocked(out) + n.transitLocked(back)
	})
	for ; deadline.Sleep(ctx, wait); wait = retransmit {
		if c, err := p.connect(address, out, back); c != nil || err != nil {
			return c, err
		}
	}
	return nil, opError("dial", ctx.Err())
}

// connect returns neither a connection nor an error if the handshake is lost.
func (p *Process) connect(address string, out, back Path) (net.Conn, error) {
	n := p.net
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.listeners[address]
	switch {
	case p.dead:
		return nil, opError("dial", syscall.ENETDOWN)
	case n.cuts[out]+n.cuts[back] > 0, l != nil && len(l.waiting) == backlog:
		return nil, nil
	case l == nil:
		return nil, opError("dial", syscall.ECONNREFUSED)
	}
	near, far := p.newConnLocked(addrOf(n.ephemeralLocked(p.host)), back), l.owner.newConnLocked(l.address, out)
	near.peer, far.peer = far, near
	near.traffic, far.traffic = n.traffic[out], n.traffic[out]
	near.hasDialed = true
	near.traffic.Open++
	l.waiting <- far
	return near, nil
}

func (n *Network) ephemeralLocked(host string) string {
	n.port++
	return net.JoinHostPort(host, strconv.Itoa(int(1<<15|n.port)))
}

func addrOf(address string) net.Addr {
	if parsed, err := netip.ParseAddrPort(address); err == nil {
		return net.TCPAddrFromAddrPort(parsed)
	}
	return namedAddr(address)
}

// namedAddr is host:port with a name for the host.
type namedAddr string

func (namedAddr) Network() string  { return "tcp" }
func (a namedAddr) String() string { return string(a) }

func opError(op string, err error) error { return &net.OpError{Op: op, Net: "tcp", Err: err} }
