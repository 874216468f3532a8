package link

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
)

// conn pairs a client's connection with its connection to the backend.
type conn struct {
	p      *Proxy
	client *net.TCPConn
	cancel func()         // cancels the context of run
	pumps  sync.WaitGroup // the goroutines other than run
	silent atomic.Bool    // mirrors silences > 0, so that reads need not take the lock
	delay  atomic.Int64   // mirrors p.delays[from]

	// Protected by p.mu.
	backend  *net.TCPConn // nil until it is dialled
	ended    bool         // both sockets are closed, or about to be
	from     string       // the dialing peer, according to Options.From
	silences int          // number of faults that black-hole the connection
	lost     bool         // data or a close was dropped, so the stream cannot resume
	held     bool         // accepted during a partition, so the backend is not dialled
}

// attach notes the connection to the backend, unless c has ended.
func (c *conn) attach(backend *net.TCPConn) bool {
	c.p.mu.Lock()
	defer c.p.mu.Unlock()
	if c.ended {
		return false
	}
	c.backend = backend
	return true
}

// vanish reports whether the connection is black-holed, so that a close or failure must be hidden
// from the other side.  In that case it blocks until ctx ends.
func (c *conn) vanish(ctx context.Context) bool {
	if !c.lose() {
		return false
	}
	<-ctx.Done()
	return true
}

// lose reports whether the bytes just read must be dropped, and records the loss.  It checks again
// under the lock.  Otherwise heal could miss the loss, and resume a stream that lacks bytes.
func (c *conn) lose() bool {
	if !c.silent.Load() {
		return false
	}
	c.p.mu.Lock()
	defer c.p.mu.Unlock()
	if c.silences == 0 {
		return false
	}
	c.lost = true
	return true
}

// reset ends the connection on both sides with RST, close with FIN.  Only the first one that is
// called counts.
func (c *conn) reset() { c.end(true) }
func (c *conn) close() { c.end(false) }

func (c *conn) end(rst bool) {
	c.p.mu.Lock()
	if c.ended {
		c.p.mu.Unlock()
		return
	}
	c.ended = true
	delete(c.p.conns, c)
	for s := range c.p.partitions {
		delete(s.conns, c)
	}
	backend := c.backend
	c.p.mu.Unlock()
	c.cancel()
	hangUp(c.client, rst)
	if backend != nil {
		hangUp(backend, rst)
	}
}

// hangUp closes a socket.  It ignores errors, since the peer may have closed first.
func hangUp(t *net.TCPConn, rst bool) {
	if rst {
		t.SetLinger(0)
	}
	t.Close()
}

// identified records the dialing peer of c, and applies any partition from that peer.
func (p *Proxy) identified(c *conn, name string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	c.from = name
	c.delay.Store(int64(p.delays[name]))
	if c.ended {
		return
	}
	for s := range p.partitions {
		if s.from != "" && s.from == name {
			s.addLocked(c)
		}
	}
}

// silence is a fault that black-holes connections.
type silence struct {
	p     *Proxy
	from  string             // the peer that a partition cuts off; empty for all peers
	conns map[*conn]struct{} // protected by p.mu
}

func (s *silence) addLocked(c *conn) {
	s.conns[c] = struct{}{}
	c.silences++
	c.silent.Store(true)
}

// heal ends the fault, and resets the connections that have lost bytes.  A connection that another
// fault still black-holes is left alone.
func (s *silence) heal() {
	var broken []*conn
	s.p.mu.Lock()
	delete(s.p.partitions, s)
	for c := range s.conns {
		c.silences--
		switch {
		case c.silences > 0:
		case c.lost || c.held:
			broken = append(broken, c)
		default:
			c.silent.Store(false)
		}
	}
	s.p.mu.Unlock()
	for _, c := range broken {
		c.reset()
	}
}
