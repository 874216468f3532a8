// Package simnet is an in-memory TCP network with faults, for a bubble of testing/synctest.
//
// As in TCP, a connection delivers a prefix of what was written, in order, and also after its writer
// has closed it.  Unlike TCP it has no keepalive: a connection whose peer has vanished stays silent
// for ever.  A write never blocks, unless the network has [Limits].
package simnet

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

// retransmit bounds how long after the end of a partition a connection resumes.
const retransmit = 200 * time.Millisecond

// Path is one direction between two hosts, which are IP addresses or names.
type Path struct{ From, To string }

// Network connects processes.  It is safe for concurrent use.
type Network struct {
	latency time.Duration
	limits  *Limits // nil for none

	mu        sync.Mutex // guards what follows, and all processes, listeners and connections
	random    *rand.Rand
	listeners map[string]*listener
	conns     map[*conn]bool // open ends
	port      uint16         // the latest ephemeral port
	cuts      map[Path]int
	delays    map[Path]time.Duration
	links     map[Path]*link
	traffic   map[Path]*Traffic // keyed by the path of the dial
	traps     []*Trap
}

// New returns a network on which a write takes between half of latency and all of it.
func New(seed uint64, latency time.Duration) *Network {
	return &Network{
		latency: latency, random: rand.New(rand.NewPCG(seed, 0)),
		listeners: map[string]*listener{}, conns: map[*conn]bool{}, cuts: map[Path]int{}, delays: map[Path]time.Duration{},
		links: map[Path]*link{}, traffic: map[Path]*Traffic{},
	}
}

func (n *Network) jitterLocked(d time.Duration) time.Duration {
	return d - time.Duration(n.random.Int64N(int64(d/2)+1))
}

func (n *Network) transitLocked(p Path) time.Duration { return n.jitterLocked(n.latency + n.delays[p]) }

func (n *Network) locked(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
}

// eachLocked calls f for the receiving ends of the connections on some paths.
func (n *Network) eachLocked(paths []Path, f func(*conn)) {
	for c := range n.conns {
		if slices.Contains(paths, c.in) {
			f(c)
			c.wakeUp()
		}
	}
}

// Cut holds back everything on some paths until heal is called.  Cuts may overlap.
func (n *Network) Cut(paths ...Path) (heal func()) {
	n.locked(func() {
		for _, p := range paths {
			n.cuts[p]++
		}
	})
	return func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		for _, p := range paths {
			n.cuts[p]--
		}
		n.eachLocked(paths, func(c *conn) { c.stallLocked(n.jitterLocked(retransmit)) })
	}
}

// Delay adds up to d to the latency of some paths until heal is called.
func (n *Network) Delay(d time.Duration, paths ...Path) (heal func()) {
	add := func(d time.Duration) {
		n.mu.Lock()
		defer n.mu.Unlock()
		for _, p := range paths {
			n.delays[p] += d
		}
	}
	add(d)
	return func() { add(-d) }
}

// Stall holds back the present connections on some paths for up to d.  New connections work, so
// retries overtake the requests that they repeat.
func (n *Network) Stall(d time.Duration, paths ...Path) {
	n.locked(func() { n.eachLocked(paths, func(c *conn) { c.stallLocked(n.jitterLocked(d)) }) })
}

// Forget silences the present connections on some paths for ever, in both directions, as a firewall
// does that has lost its table.
func (n *Network) Forget(paths ...Path) {
	n.locked(func() { n.eachLocked(paths, func(c *conn) { c.silent, c.peer.silent = true, true }) })
}

// Reset breaks the present connections on some paths.  What is in transit is lost.
func (n *Network) Reset(paths ...Path) {
	n.locked(func() {
		n.eachLocked(paths, func(c *conn) {
			c.reset, c.peer.reset = true, true
			c.peer.wakeUp()
		})
	})
}

// Trap stalls a connection in the middle of a message: the first write on one of Paths that contains
// Marker.
type Trap struct {
	Paths  []Path
	Marker string
	Passes float64       // the share of the write that arrives in time
	Delay  time.Duration // delay for the rest of the write, and for later writes

	caught chan struct{}
}

// Set arms a trap until it has caught a write, which closes caught, or remove is called.
func (n *Network) Set(t Trap) (caught <-chan struct{}, remove func()) {
	t.caught = make(chan struct{})
	n.locked(func() { n.traps = append(n.traps, &t) })
	return t.caught, func() {
		n.locked(func() { n.traps = slices.DeleteFunc(n.traps, func(other *Trap) bool { return other == &t }) })
	}
}

// springLocked disarms and returns the trap that catches a write, or returns nil.
func (n *Network) springLocked(to *conn, b []byte) *Trap {
	for i, t := range n.traps {
		if !to.closed && !to.silent && slices.Contains(t.Paths, to.in) && bytes.Contains(b, []byte(t.Marker)) {
			n.traps = slices.Delete(n.traps, i, i+1)
			close(t.caught)
			return t
		}
	}
	return nil
}
