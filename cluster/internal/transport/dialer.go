package transport

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"time"
)

// resolveTimeout is how long the resolving of a name may take before the dialer tries the node's last
// address as well.  Names that can be resolved take much less.
const resolveTimeout = 100 * time.Millisecond

// DialFunc is [net.Dialer.DialContext], or takes its place in tests.
type DialFunc func(ctx context.Context, network, address string) (net.Conn, error)

// dialer connects to nodes by name, and remembers the addresses that the names led to.  The machine
// that is lost with the leader may have been the one that resolved names, and without names the
// others could not elect a new leader.
//
// An address that is not the node's any more does no harm: the handshake finds out, and then the
// dialer forgets the address.
type dialer struct {
	dial DialFunc

	mu  sync.Mutex
	led map[string]string // IP address and port that each address with a name led to
}

// newDialer returns a dialer that connects with dial.
func newDialer(dial DialFunc) dialer { return dialer{dial: dial, led: map[string]string{}} }

// Remember notes that an address led to the node that was meant.
func (d *dialer) Remember(address string, conn net.Conn) {
	if _, err := netip.ParseAddrPort(address); err == nil {
		return // needs no resolving
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.led[address] = conn.RemoteAddr().String()
}

// Forget takes back what Remember noted, since another node answered there.
func (d *dialer) Forget(address string, conn net.Conn) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.led[address] == conn.RemoteAddr().String() {
		delete(d.led, address)
	}
}

// Connect dials an address.  If its name cannot be resolved, or takes long to resolve, Connect also
// dials where the name led last, and returns the connection that comes first.
func (d *dialer) Connect(ctx context.Context, address string) (net.Conn, error) {
	d.mu.Lock()
	last := d.led[address]
	d.mu.Unlock()
	if last == "" {
		return d.dial(ctx, "tcp", address)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type outcome struct {
		named bool // dialed by name
		conn  net.Conn
		err   error
	}
	outcomes := make(chan outcome, 2) // has room for both, so that neither goroutine hangs
	underWay := 0
	try := func(address string, named bool) {
		underWay++
		go func() {
			conn, err := d.dial(ctx, "tcp", address)
			outcomes <- outcome{named, conn, err}
		}()
	}
	defer func() { // closes the connection that comes second
		go func() {
			for range underWay {
				if o := <-outcomes; o.conn != nil {
					o.conn.Close()
				}
			}
		}()
	}()
	try(address, true)
	late := time.NewTimer(resolveTimeout)
	defer late.Stop()
	var unresolved error
	for {
		select {
		case <-late.C:
			try(last, false)
		case o := <-outcomes:
			underWay--
			_, isUnresolved := errors.AsType[*net.DNSError](o.err)
			switch {
			case o.err == nil, o.named && !isUnresolved:
				return o.conn, o.err
			case o.named:
				unresolved = o.err
				if late.Stop() {
					try(last, false)
				}
			}
			if underWay == 0 {
				return nil, unresolved
			}
		}
	}
}
