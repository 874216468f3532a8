// Package listener listens on all the addresses at which clients may look for a host.
package listener

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/sockerr"
)

// freePortTries bounds how often TCP looks for a port that is free at all addresses of a name.
const freePortTries = 10

// TCP listens on host:port.  If the host is a name, it listens at each address of the name that
// this machine has, with one port: clients choose for themselves which of them to try, and many try
// only the first.  "localhost", for instance, is ::1 for some programs and 127.0.0.1 for others.
// Port 0 picks one that is free.
//
// The listener's Addr is the first address, an IPv4 one if there is any.
func TCP(ctx context.Context, address string) (net.Listener, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Err: err}
	}
	if _, err := netip.ParseAddr(host); host == "" || err == nil {
		return listen(ctx, address)
	}
	addresses, err := lookup(ctx, host)
	if err != nil {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Err: err}
	}
	for try := 1; ; try++ {
		l, err := all(ctx, addresses, port)
		if port != "0" || try == freePortTries || !sockerr.IsAddrInUse(err) {
			return l, err
		}
	}
}

// Closing is a listener that remembers whether it was closed.  Its Close is idempotent.
type Closing struct {
	net.Listener
	closed atomic.Bool
}

// Close closes the listener unless that was done before.
func (l *Closing) Close() error {
	if l.closed.Swap(true) {
		return nil
	}
	return l.Listener.Close()
}

// IsClosed reports whether Close was called.
func (l *Closing) IsClosed() bool { return l.closed.Load() }

// IsTemporary reports whether a listener that has failed to accept a connection with err may work
// again later.
func IsTemporary(err error) bool {
	return sockerr.IsExhausted(err) || sockerr.IsAborted(err)
}

func listen(ctx context.Context, address string) (net.Listener, error) {
	var config net.ListenConfig
	return config.Listen(ctx, "tcp", address)
}

// lookup resolves a host name.  IPv4 addresses come first.
func lookup(ctx context.Context, host string) ([]netip.Addr, error) {
	found, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if strings.EqualFold(host, "localhost") { // whatever the hosts file says, programs expect both
		found, err = append(found, netip.AddrFrom4([4]byte{127, 0, 0, 1}), netip.IPv6Loopback()), nil
	}
	for i := range found {
		found[i] = found[i].Unmap()
	}
	slices.SortFunc(found, netip.Addr.Compare)
	return slices.Compact(found), err
}

// all listens at each of the addresses that belongs to this machine.
func all(ctx context.Context, addresses []netip.Addr, port string) (net.Listener, error) {
	var open []net.Listener
	var elsewhere error
	for _, a := range addresses {
		l, err := listen(ctx, net.JoinHostPort(a.String(), port))
		switch {
		case err == nil:
			open = append(open, l)
			_, port, _ = net.SplitHostPort(l.Addr().String())
		case sockerr.IsAddrUnavailable(err), sockerr.IsFamilyUnsupported(err):
			elsewhere = err
		default:
			for _, l := range open {
				l.Close()
			}
			return nil, err
		}
	}
	switch len(open) {
	case 0:
		return nil, elsewhere
	case 1:
		return open[0], nil
	}
	return &joint{listeners: open, accepted: make(chan accepted), closed: make(chan struct{})}, nil
}

// joint combines several listeners into one.
type joint struct {
	listeners []net.Listener
	accepted  chan accepted
	closed    chan struct{}
	start     sync.Once
	end       sync.Once
	accepting sync.WaitGroup
	err       error // the result of Close
}

type accepted struct {
	conn net.Conn
	err  error
}

// Accept implements net.Listener.
func (j *joint) Accept() (net.Conn, error) {
	j.start.Do(func() {
		for _, l := range j.listeners {
			j.accepting.Go(func() { j.acceptFrom(l) })
		}
	})
	select {
	case a := <-j.accepted:
		return a.conn, a.err
	case <-j.closed:
		return nil, &net.OpError{Op: "accept", Net: "tcp", Addr: j.Addr(), Err: net.ErrClosed}
	}
}

// acceptFrom forwards the connections and errors of l to Accept, until j is closed.
func (j *joint) acceptFrom(l net.Listener) {
	for {
		conn, err := l.Accept()
		select {
		case j.accepted <- accepted{conn, err}:
		case <-j.closed:
			if conn != nil {
				conn.Close()
			}
			return
		}
	}
}

// Close implements net.Listener.
func (j *joint) Close() error {
	j.end.Do(func() {
		close(j.closed)
		for _, l := range j.listeners {
			j.err = errors.Join(j.err, l.Close())
		}
		j.start.Do(func() {}) // keeps a later Accept from starting goroutines
		j.accepting.Wait()
	})
	return j.err
}

// Addr implements net.Listener.
func (j *joint) Addr() net.Addr { return j.listeners[0].Addr() }

// OnlyHere reports whether a host name resolves only to loopback addresses, and returns one of
// them.  Other machines cannot reach a program that listens there.  Installers of Debian and Ubuntu
// give a machine's own name the address 127.0.1.1.  The result is false for a name that does not
// resolve, and for an IP address.
func OnlyHere(ctx context.Context, host string) (address string, here bool) {
	if _, err := netip.ParseAddr(host); host == "" || err == nil {
		return "", false
	}
	found, err := lookup(ctx, host)
	if err != nil || len(found) == 0 || slices.ContainsFunc(found, func(a netip.Addr) bool { return !a.IsLoopback() }) {
		return "", false
	}
	return fmt.Sprint(found[0]), true
}
