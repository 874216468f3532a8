package core

import "time"

// drainNoticeLifetime is how long a notice shows that its server is alive.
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

func (c *clientConn) hasDrainNotice() bool { return c.drainNotice.Load() != nil }

func (c *clientConn) isDraining() bool {
	noticed := c.drainNotice.Load()
	return noticed != nil && time.Since(*noticed) < drainNoticeLifetime
}

func (m *muxConn) isDraining() bool { return m.c.isDraining() }

// noteDrain handles the only notice that a multiplexed connection gets.  From then on the keepalive
// does not rest, and whatever it hears counts as another notice.
func (m *muxConn) noteDrain() {
	m.c.noteDrain()
	m.mu.Lock()
	defer m.mu.Unlock()
	if k := &m.keepalive; k.timer != nil && m.err == nil {
		k.next = k.every
		k.timer.Reset(k.next)
	}
}
