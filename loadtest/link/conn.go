package link

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
)

// conn is a client's connection and the one to the backend that belongs to it.
type conn struct {
	p      *Proxy
	client *net.TCPConn
	cancel func()         // ends its context
	pumps  sync.WaitGroup // its goroutines but the one of run
	silent atomic.Bool    // silences > 0: looked at for every read, without the lock

	// Protected by p.mu.
	backend  *net.TCPConn // nil until it is dialled
	ended    bool         // both are closed, or about to be
	from     string       // who dialled, as Options.From says
	silences int          // faults that make its bytes vanish
	lost     bool         // bytes, or the end of them, have vanished: it cannot go on after that
	held     bool         // it came during a partition; the backend is not dialled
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

// vanish reports whether the end of something has to stay unknown to the other side.  If so it
// first waits until the connection has been ended otherwise: nothing can come any more.
func (c *conn) vanish(ctx context.Context) bool {
	if !c.lose() {
		return false
	}
	<-ctx.Done()
	return true
}

// lose reports whether what was just read vanishes.  It takes the lock, so that healing either sees
// the loss or comes before it.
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

// hangUp closes a socket.  It has no use for errors: the other side may have gone first.
func hangUp(t *net.TCPConn, rst bool) {
	if rst {
		t.SetLinger(0)
	}
	t.Close()
}

// identified notes who dialled, which may be one that a partition is about.
func (p *Proxy) identified(c *conn, name string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	c.from = name
	if c.ended {
		return
	}
	for s := range p.partitions {
		if s.from != "" && s.from == name {
			s.addLocked(c)
		}
	}
}

// silence is a fault that makes the bytes of connections vanish.
type silence struct {
	p     *Proxy
	from  string             // of a partition: whose connections; empty for all
	conns map[*conn]struct{} // protected by p.mu
}

func (s *silence) addLocked(c *conn) {
	s.conns[c] = struct{}{}
	c.silences++
	c.silent.Store(true)
}

// heal lets bytes pass again, and resets the connections in which some are missing, unless another
// fault keeps them silent.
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
