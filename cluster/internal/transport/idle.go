package transport

import (
	"errors"
	"net"
	"os"
	"time"
)

// idleReader reads from a connection, under an idle deadline while a message is incomplete.  A wait for
// the next message has no deadline: nothing depends on it, and TCP keepalive ends it if the peer is
// gone.  A message that arrives in one read sets no timer.
type idleReader struct {
	Conn    net.Conn
	Timeout time.Duration
	// InMessage is set by the caller while the rest of a message is due.
	InMessage bool
}

// Read closes the connection when the deadline passes.  Otherwise the rest of the message, should
// it still arrive, would be taken for the next one.
func (r *idleReader) Read(b []byte) (int, error) {
	if !r.InMessage {
		return r.Conn.Read(b)
	}
	if err := r.Conn.SetReadDeadline(time.Now().Add(r.Timeout)); err != nil {
		return 0, err
	}
	defer r.Conn.SetReadDeadline(time.Time{})
	n, err := r.Conn.Read(b)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		r.Conn.Close()
	}
	return n, err
}

// idleServer wraps the accepting end of a connection on which one goroutine reads a request, writes the
// response, and reads the next request.  A request is incomplete from its first byte until the
// response.
func idleServer(conn net.Conn, timeout time.Duration) net.Conn {
	return &idleServerConn{conn, idleReader{Conn: conn, Timeout: timeout}}
}

type idleServerConn struct {
	net.Conn
	in idleReader
}

func (s *idleServerConn) Read(b []byte) (int, error) {
	n, err := s.in.Read(b)
	s.in.InMessage = true
	return n, err
}

func (s *idleServerConn) Write(b []byte) (int, error) {
	s.in.InMessage = false
	return s.Conn.Write(b)
}

// idleClient wraps the dialing end of a connection.  A deadline that SetDeadline puts further ahead
// than timeout is replaced by an idle deadline: each read and each write gets timeout.  SetDeadline
// must not be called during a read or a write.
func idleClient(conn net.Conn, timeout time.Duration) net.Conn {
	return &idleClientConn{Conn: conn, timeout: timeout}
}

type idleClientConn struct {
	net.Conn
	timeout time.Duration
	idle    bool // the idle deadline is in force
}

func (c *idleClientConn) SetDeadline(t time.Time) error {
	c.idle = time.Until(t) > c.timeout
	return c.Conn.SetDeadline(t)
}

func (c *idleClientConn) Read(b []byte) (int, error) {
	if err := c.extend(); err != nil {
		return 0, err
	}
	return c.Conn.Read(b)
}

func (c *idleClientConn) Write(b []byte) (int, error) {
	if err := c.extend(); err != nil {
		return 0, err
	}
	return c.Conn.Write(b)
}

func (c *idleClientConn) extend() error {
	if !c.idle {
		return nil
	}
	return c.Conn.SetDeadline(time.Now().Add(c.timeout))
}
