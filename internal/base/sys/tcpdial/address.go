package tcpdial

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync/atomic"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/sockerr"
)

type addressKey struct{}

// WithAddress makes the dialers of this package connect to an address instead of resolving the host name.  All
// else still sees the name: the check of the certificate, tokens, and an application's own dialer.
// An invalid address has no effect.
func WithAddress(ctx context.Context, address netip.AddrPort) context.Context {
	return context.WithValue(ctx, addressKey{}, address)
}

func addressIn(ctx context.Context) netip.AddrPort {
	address, _ := ctx.Value(addressKey{}).(netip.AddrPort)
	return address
}

// Recorder is a dialer for one server that remembers how its dials have ended.  It is safe for
// concurrent use.
type Recorder struct {
	dial    Func
	address atomic.Pointer[netip.AddrPort]
	err     atomic.Pointer[error]
}

// NewRecorder returns a recorder that connects with dial, or with a [Rotation] if dial is nil.
func NewRecorder(dial Func) *Recorder {
	if dial == nil {
		dial = new(Rotation).Host
	}
	return &Recorder{dial: dial}
}

// Dial opens a connection.
func (r *Recorder) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := r.dial(ctx, network, address)
	r.err.Store(&err)
	if err != nil {
		return nil, err
	}
	if remote, ok := conn.RemoteAddr().(*net.TCPAddr); ok {
		r.address.Store(new(remote.AddrPort()))
	}
	return conn, nil
}

// Address returns the remote address of the latest TCP connection.  It is invalid if there was none.
func (r *Recorder) Address() netip.AddrPort {
	if address := r.address.Load(); address != nil {
		return *address
	}
	return netip.AddrPort{}
}

// Err returns the error of the latest dial, or nil.
func (r *Recorder) Err() error {
	if err := r.err.Load(); err != nil {
		return *err
	}
	return nil
}

// Sequential is Go's own dialer, which tries the addresses of a host in the resolver's order.  Like
// [Rotation.Host], it respects [WithAddress].
func Sequential(ctx context.Context, network, address string) (net.Conn, error) {
	if known := addressIn(ctx); known.IsValid() {
		address = known.String()
	}
	return confirmingDenial(func(r *net.Resolver) (net.Conn, error) {
		return (&net.Dialer{Resolver: r}).DialContext(ctx, network, address)
	})
}

// LacksSourceAddress reports whether a dial has failed because this machine has no address from which to reach
// the peer, as for an IPv6 peer on a machine without IPv6.  The system gives the same error if it is out of local
// ports.  A UDP socket tells the two apart, since it needs no TCP port, and sends nothing when it connects.
func LacksSourceAddress(err error) bool {
	dial, ok := errors.AsType[*net.OpError](err)
	if !ok || !sockerr.IsAddrUnavailable(err) {
		return false
	}
	peer, ok := dial.Addr.(*net.TCPAddr)
	if !ok {
		return false
	}
	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(peer.AddrPort()))
	if err == nil {
		_ = conn.Close()
	}
	return sockerr.IsAddrUnavailable(err)
}
