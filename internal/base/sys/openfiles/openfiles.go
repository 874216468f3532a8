// Package openfiles keeps a reserve of file descriptors, so that a node with many connections still
// has descriptors for its disk and its peers.
//
// The package does not count descriptors.  The system gives each new socket the lowest free
// descriptor, so a high number proves that all lower ones are in use.  A connection whose number
// lies in the reserve is closed.  Windows has no such limit, and there the package does nothing.
package openfiles

import (
	"fmt"
	"log/slog"
	"net"
	"sync/atomic"
	"syscall"
	"time"
)

// Use is the purpose of a connection.  Each Use may take one more quarter of the reserve than the
// Use before it, so that a node that is full of clients still answers its probes.  The last quarter
// is for files.
type Use int

// The uses.
const (
	Client   Use = iota // a Pyro client has connected
	HTTP                // a probe, a scraper, a browser or a gateway client has connected
	Outgoing            // the node connects to a server: for the router, a callback or a probe
	Peer                // somebody has connected to the port for nodes
)

// Limit is how many descriptors a process may have open.  Zero means any number.
type Limit int

// reserve returns how many descriptors clients cannot take.
func (l Limit) reserve() int { return min(max(int(l)/8, 128), 1024, int(l)/2) }

// ceiling returns the lowest descriptor that a connection must not have.
func (l Limit) ceiling(use Use) int { return int(l) - l.reserve()*(4-int(use))/4 }

// Connections returns how many client connections fit beside the descriptors of an idle node, up to
// wanted.  It leaves room for the extra eighth that a daemon accepts above its limit.
func (l Limit) Connections(wanted int) int {
	const idle = 40
	if l == 0 {
		return wanted
	}
	return max(min(wanted, (l.ceiling(Client)-idle)*8/9), 1)
}

// Admit closes a connection that has a descriptor of the reserve.  The error is [syscall.EMFILE].
func (l Limit) Admit(c net.Conn, use Use) error {
	socket, ok := c.(syscall.Conn)
	if l == 0 || !ok {
		return nil
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return nil // the first read or write will fail too
	}
	var number uintptr
	if raw.Control(func(fd uintptr) { number = fd }) != nil || int(number) < l.ceiling(use) {
		return nil
	}
	c.Close()
	return fmt.Errorf("%w: the last of %d are kept for the disk and for other nodes", syscall.EMFILE, l)
}

// Current returns the limit of this process.  Unlike [Keep], it affects no other connections.
func Current() Limit { return systemLimit() }

var kept atomic.Int64

// Keep makes this process keep the reserve from now on, and returns its limit.
func Keep() Limit {
	l := systemLimit()
	kept.Store(int64(l))
	return l
}

// Kept returns the limit that [Keep] has found, or zero in a process that keeps no reserve.
func Kept() Limit { return Limit(kept.Load()) }

// Listener returns a listener that hangs up on connections which [Limit.Admit] refuses.  It logs
// that once a minute.
func (l Limit) Listener(ln net.Listener, use Use, log *slog.Logger) net.Listener {
	return &listener{Listener: ln, limit: l, use: use, log: log}
}

type listener struct {
	net.Listener
	limit  Limit
	use    Use
	log    *slog.Logger
	logged atomic.Int64 // Unix time of the last warning, in minutes
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil || l.limit.Admit(c, l.use) == nil {
			return c, err
		}
		minute := time.Now().Unix() / 60
		lastLogged := l.logged.Swap(minute)
		if lastLogged != minute {
			l.log.Warn("connections are refused: raise the limit of open files (ulimit -n, LimitNOFILE)",
				"address", l.Addr().String(), "limit", int(l.limit))
		}
	}
}
