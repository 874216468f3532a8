package simnet

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// conn is one end of a connection, with what is on its way to that end.  One goroutine reads at a time.
type conn struct {
	net   *Network
	owner *Process
	peer  *conn
	local net.Addr
	in    Path
	wake  chan struct{} // has a token when the reader must look again
	timer *time.Timer   // runs while the reader waits for a time

	traffic   *Traffic // shared by all connections that were dialed along the same path
	hasDialed bool

	writable     sync.Cond // signaled when writers must look again
	writing      bool      // a write of this end is under way
	unsent       []packet  // packets that wait for the link, and then join queue
	transmitting bool      // a packet occupies the link
	unread       int       // bytes that the peer has written and this end has not read

	queue                       []packet
	stalledUntil                time.Time
	trappedUntil                time.Time // holds back what this end writes
	readDeadline, writeDeadline time.Time
	waiting                     bool // the reader is waiting
	closed, reset, silent       bool
}

// packet is a write, or with nil data the end of the stream.
type packet struct {
	due  time.Time
	data []byte
}

func (p *Process) newConnLocked(local net.Addr, in Path) *conn {
	c := &conn{net: p.net, owner: p, local: local, in: in, wake: make(chan struct{}, 1), timer: time.NewTimer(time.Hour)}
	c.timer.Stop()
	c.writable.L = &p.net.mu
	p.net.conns[c] = true
	return c
}

func (c *conn) wakeUp() {
	c.writable.Broadcast()
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

func (c *conn) stallLocked(d time.Duration) {
	c.stalledUntil = later(c.stalledUntil, time.Now().Add(d))
}

// arrivalLocked returns when the next packet can be read, or zero if none is coming.
func (c *conn) arrivalLocked() time.Time {
	if len(c.queue) == 0 || c.silent || c.net.cuts[c.in] > 0 {
		return time.Time{}
	}
	return later(c.queue[0].due, c.stalledUntil)
}

// armLocked has a waiting reader woken by the next packet or its deadline.
func (c *conn) armLocked() {
	if !c.waiting {
		return
	}
	next := c.arrivalLocked()
	if next.IsZero() || !c.readDeadline.IsZero() && c.readDeadline.Before(next) {
		next = c.readDeadline
	}
	if isPast(next) {
		c.wakeUp()
	} else if !next.IsZero() {
		c.timer.Reset(time.Until(next))
	}
}

func (c *conn) errLocked(op string, deadline time.Time) error {
	switch {
	case c.closed:
		return opError(op, net.ErrClosed)
	case isPast(deadline):
		return opError(op, os.ErrDeadlineExceeded)
	case c.reset:
		return opError(op, syscall.ECONNRESET)
	}
	return nil
}

func (c *conn) Read(b []byte) (int, error) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	for {
		if err := c.errLocked("read", c.readDeadline); err != nil {
			return 0, err
		}
		if isPast(c.arrivalLocked()) {
			return c.takeLocked(b)
		}
		c.waiting = true
		c.armLocked()
		c.net.mu.Unlock()
		select {
		case <-c.wake:
		case <-c.timer.C:
		}
		c.net.mu.Lock()
		c.waiting = false
	}
}

func (c *conn) takeLocked(b []byte) (int, error) {
	p := &c.queue[0]
	if p.data == nil {
		return 0, io.EOF
	}
	n := copy(b, p.data)
	c.unread -= n
	c.peer.writable.Broadcast()
	p.data = p.data[n:]
	if len(p.data) == 0 {
		c.queue = c.queue[1:]
	}
	return n, nil
}

func (c *conn) Write(b []byte) (int, error) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	if err := c.errLocked("write", c.writeDeadline); err != nil || len(b) == 0 {
		return 0, err
	}
	if err := c.awaitLocked(func() bool { return !c.writing }); err != nil {
		return 0, err
	}
	c.writing = true
	defer func() {
		c.writing = false
		c.writable.Broadcast()
	}()
	if c.hasDialed {
		c.traffic.Requests++
	}
	data, passed := bytes.Clone(b), 0
	if t := c.net.springLocked(c.peer, b); t != nil {
		passed = int(t.Passes * float64(len(b)))
		if n, err := c.writeLocked(data[:passed]); err != nil {
			return n, err
		}
		c.trappedUntil = time.Now().Add(t.Delay)
	}
	n, err := c.writeLocked(data[passed:])
	return passed + n, err
}

func (c *conn) sendLocked(data []byte) {
	to := c.peer
	to.unread += len(data)
	c.traffic.Bytes += len(data)
	if !to.closed && !to.silent {
		to.unsent = append(to.unsent, packet{c.trappedUntil, data})
		to.transmitLocked()
	}
}

func (c *conn) Close() error {
	c.net.locked(c.closeLocked)
	return nil
}

func (c *conn) closeLocked() {
	if !c.closed {
		c.closed, c.queue, c.unsent = true, nil, nil
		c.peer.writable.Broadcast()
		delete(c.net.conns, c)
		if c.hasDialed {
			c.traffic.Open--
		}
		c.sendLocked(nil)
		c.wakeUp()
	}
}

func (c *conn) LocalAddr() net.Addr  { return c.local }
func (c *conn) RemoteAddr() net.Addr { return c.peer.LocalAddr() }

func (c *conn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.net.locked(func() {
		c.readDeadline = t
		c.armLocked()
	})
	return nil
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	c.net.locked(func() {
		c.writeDeadline = t
		c.writable.Broadcast()
	})
	return nil
}

// isPast reports whether t has come.  The zero time never does.
func isPast(t time.Time) bool { return !t.IsZero() && !t.After(time.Now()) }

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
