// Package tcpdial opens connections to hosts that have names.
package tcpdial

import (
	"context"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/sockerr"
)

// stagger is the delay before the next address of a name is tried in parallel (RFC 8305, section 5:
// at least 100 ms).
const stagger = 100 * time.Millisecond

// Func opens a connection, like [net.Dialer.DialContext].
type Func = func(ctx context.Context, network, address string) (net.Conn, error)

// Rotation rotates the addresses of a host name, so that each connect starts with the next one.  If
// an address accepts connections but hangs, the retry goes to another.  The zero value is ready.
type Rotation struct {
	// Lookup and Connect replace the system's resolver and sockets in simulations.  Both may be nil.
	Lookup  func(ctx context.Context, network, host string) ([]netip.Addr, error)
	Connect Func

	turn atomic.Uint32
}

// order sorts addresses, and moves the one whose turn it is to the front.
func (r *Rotation) order(found []netip.Addr) []netip.Addr {
	r.turn.CompareAndSwap(0, rand.Uint32())
	slices.SortFunc(found, netip.Addr.Compare)
	i := r.turn.Add(1) % uint32(len(found))
	return slices.Concat(found[i:], found[:i])
}

// Host connects to host:port.  It races the addresses of a name with staggered
// starts, as in Happy Eyeballs (RFC 8305), and takes the first that answers.  Go's dialer tries
// them in turn, which takes seconds if the first belongs to a machine that is down.
func (r *Rotation) Host(ctx context.Context, network, address string) (net.Conn, error) {
	lookup, connect := r.Lookup, r.Connect
	if lookup == nil {
		lookup = lookUp
	}
	if connect == nil {
		connect = new(net.Dialer).DialContext
	}
	host, port, err := net.SplitHostPort(address)
	if _, literal := netip.ParseAddr(host); network != "tcp" || err != nil || literal == nil || host == "" {
		return connect(ctx, network, address)
	}
	if known := addressIn(ctx); known.IsValid() {
		return connect(ctx, network, net.JoinHostPort(known.Addr().Unmap().String(), port))
	}
	found, err := lookup(ctx, "ip", host)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}
	found = r.order(found)
	addresses := make([]string, len(found))
	for i, a := range found {
		addresses[i] = net.JoinHostPort(a.Unmap().String(), port)
	}
	return first(ctx, connect, addresses)
}

// first returns the first connection to any of addresses, which must not be empty.  If all fail, it
// returns the error that [isPreferred].
func first(ctx context.Context, dial Func, addresses []string) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	type outcome struct {
		conn net.Conn
		err  error
	}
	outcomes := make(chan outcome) // every attempt's outcome is received, so no sender leaks
	underWay := 0
	defer func() {
		cancel() // stops the other attempts; any that still succeed are closed below
		go func() {
			for range underWay {
				if o := <-outcomes; o.conn != nil {
					o.conn.Close()
				}
			}
		}()
	}()
	next := time.NewTimer(0)
	defer next.Stop()
	var failed error
	for {
		select {
		case <-next.C:
			address := addresses[0]
			addresses = addresses[1:]
			if len(addresses) > 0 {
				next.Reset(stagger)
			}
			underWay++
			go func() {
				conn, err := dial(ctx, "tcp", address)
				outcomes <- outcome{conn, err}
			}()
		case o := <-outcomes:
			underWay--
			if o.err == nil {
				return o.conn, nil
			}
			if failed == nil || isPreferred(o.err, failed) {
				failed = o.err
			}
			if len(addresses) > 0 {
				next.Reset(0)
			} else if underWay == 0 {
				return nil, failed
			}
		}
	}
}

// isPreferred reports whether err, from one address of a host, says more than an earlier error from
// another address.
func isPreferred(err, earlier error) bool {
	switch {
	case sockerr.IsAddrUnavailable(err):
		// A machine without IPv6 reports this for each IPv6 address.  The caller would take it for a
		// lack of local ports, and so excuse a server whose IPv4 address is dead.
		return false
	case sockerr.IsAddrUnavailable(earlier):
		return true
	case sockerr.IsRefused(err) && sockerr.IsRefused(earlier):
		return err.Error() < earlier.Error() // The choice does not depend on the order.
	}
	return sockerr.IsRefused(earlier) // The server at the other address may yet answer.
}
