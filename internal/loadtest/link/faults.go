package link

import (
	"errors"
	"sync"
	"time"
)

// Slow adds a latency of d in both directions, without reordering bytes or limiting throughput (up
// to 8 MiB in flight per direction of a connection; beyond that the sender is slowed).  Every
// message is late by d, and none waits for the delay of another.  The delays of several faults add
// up.  After healing, bytes in flight still arrive at their delayed time.
func (p *Proxy) Slow(d time.Duration) (heal func()) {
	d = max(d, 0)
	p.delay.Add(int64(d))
	return sync.OnceFunc(func() { p.delay.Add(-int64(d)) })
}

// SlowFrom is Slow for the connections from one peer ([Options.From]).  Where Slow applies too, the
// longer of the two delays counts.
func (p *Proxy) SlowFrom(from string, d time.Duration) (heal func()) {
	add := func(d time.Duration) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.delays[from] += d
		for c := range p.conns {
			c.delay.Store(int64(p.delays[c.from]))
		}
	}
	d = max(d, 0)
	add(d)
	return sync.OnceFunc(func() { add(-d) })
}

// HalfOpen black-holes the connections that are open now, in both directions, while new connections
// work.  Data is read and dropped, so that senders notice nothing, and a close is not forwarded
// either.  Healing resets those connections, since they have lost bytes.  It is an error if there
// is no connection.
func (p *Proxy) HalfOpen() (heal func(), err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.conns) == 0 {
		return nil, errors.New("link: half-open: there is no connection")
	}
	s := &silence{p: p, conns: map[*conn]struct{}{}}
	for c := range p.conns {
		s.addLocked(c)
		c.lost = true
	}
	return sync.OnceFunc(s.heal), nil
}

// Partition black-holes open connections, as HalfOpen does, and new ones too: those are accepted,
// since the kernel does that, but get no answer and never reach the backend.  With a name, it
// affects only connections from that peer ([Options.From]), and a new one from its first bytes on.
// Healing resets the connections that lost bytes, and the new ones.
func (p *Proxy) Partition(from string) (heal func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := &silence{p: p, from: from, conns: map[*conn]struct{}{}}
	p.partitions[s] = struct{}{}
	for c := range p.conns {
		if from == "" || c.from == from {
			s.addLocked(c)
		}
	}
	return sync.OnceFunc(s.heal)
}

// Reset resets all open connections (RST, not FIN) on both sides.  Without a connection it is an
// error.
func (p *Proxy) Reset() error {
	conns := p.open()
	if len(conns) == 0 {
		return errors.New("link: reset: there is no connection")
	}
	for _, c := range conns {
		c.reset()
	}
	return nil
}
