package core

import "time"

// drainNoticeLifetime is how long a notice on a plain connection shows that its server is alive.
const drainNoticeLifetime = 5 * drainNoticeInterval

// IsDraining reports whether the server has said that it shuts down, and still shows signs of life to
// the calls in flight.  [Proxy.Ping] cannot tell that, because such a server accepts no connections.
func (p *Proxy) IsDraining() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for c := range p.open {
		if c, ok := c.(interface{ isDraining() bool }); ok && c.isDraining() {
			return true
		}
	}
	return false
}

func (c *clientConn) noteDrain() { c.drainNotice.Store(new(time.Now())) }

func (c *clientConn) isDraining() bool {
	noticed := c.drainNotice.Load()
	return noticed != nil && time.Since(*noticed) < drainNoticeLifetime
}

// A multiplexed connection gets one notice.  Its keepalive closes it if the server then falls silent.
func (m *muxConn) isDraining() bool { return m.c.drainNotice.Load() != nil && !m.lost.Load() }
