// Package link is a TCP proxy that injects network faults: latency, black holes, resets, truncated
// messages and partitions.  It knows the framing of the Pyro protocol (40-byte header, see package
// core), so that it can cut within a message rather than between two.  On a TLS connection it knows
// the records, which it forwards without decrypting them.
//
// Without an active fault, one goroutine for each direction forwards bytes as they arrive.  It does
// not read on until the other side has accepted them, so backpressure works as without the proxy.
// A half-close (FIN) is forwarded and leaves the other direction open; a reset is forwarded as a
// reset.
package link

import (
	"crypto/tls"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Options configure a [Proxy].
type Options struct {
	// Listen is where to listen, host:port, such as "127.0.0.1:0".
	Listen string
	// Backend is where connections go, host:port; it may be empty until [Proxy.SetBackend].
	Backend string
	// Frames declares that the connections carry the Pyro protocol, plain or over TLS, which
	// [Proxy.Cut] needs.  A connection with anything other than messages of protocol 502 or TLS
	// records is forwarded as plain bytes.
	Frames bool
	// From, if not nil, identifies the dialling peer by its first bytes, for a [Proxy.Partition]
	// between two peers.  While it returns "" it is called again with more bytes, up to 1 KiB.  It
	// is called concurrently.
	From func(first []byte) string
	// Decrypt, if not nil, makes the proxy a TLS server to its clients and a TLS client to its backend,
	// so that From sees the bytes of a TLS connection in clear.
	Decrypt *tls.Config
}

// Proxy forwards connections to a backend.  Its methods are safe for concurrent use.
//
// Several faults can be active at once, also of one kind, and each lasts until it is healed itself.
// A method that injects one returns the function that heals it.  That function is idempotent, and
// does nothing after Close.
type Proxy struct {
	opts   Options
	ln     net.Listener
	done   chan struct{}  // closed by Close
	active sync.WaitGroup // the goroutines of the proxy

	delay atomic.Int64 // added latency in nanoseconds
	armed atomic.Int32 // mirrors len(cuts), for reading without the lock

	mu         sync.Mutex // protects what follows, and the marked fields of conn
	backend    string
	closed     bool
	conns      map[*conn]struct{}
	partitions map[*silence]struct{}
	delays     map[string]time.Duration // added latency by the name of the peer
	cuts       []*cut
}

// Addr is the address to dial, host:port.
func (p *Proxy) Addr() string { return p.ln.Addr().String() }

// SetBackend sets where later connections go.
func (p *Proxy) SetBackend(address string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.backend = address
}

// Connections returns the number of open client connections, whether or not their backend answers.
func (p *Proxy) Connections() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.conns)
}

// Close stops the proxy and closes its connections, and returns when all have ended.  It is
// idempotent.
func (p *Proxy) Close() error {
	p.mu.Lock()
	first := !p.closed
	p.closed = true
	p.mu.Unlock()
	var err error
	if first {
		close(p.done)
		err = p.ln.Close()
		for _, c := range p.open() {
			c.close()
		}
	}
	p.active.Wait()
	return err
}

// open returns the connections that are open now.
func (p *Proxy) open() []*conn {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Collect(maps.Keys(p.conns))
}
