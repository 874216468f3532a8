package webauth

import (
	"crypto/tls"
	"errors"
	"net"
	"sync"
	"time"
)

const (
	firstByteTimeout = 5 * time.Second
	maxPending       = 1000 // connections that have sent nothing yet
	acceptPause      = 50 * time.Millisecond
	tlsHandshake     = 0x16 // the first byte of a TLS connection
)

// Listen returns a listener that accepts both plain and TLS connections from l.  The latter are a
// *tls.Conn, as an http.Server expects.
func (a *Authenticator) Listen(l net.Listener) net.Listener {
	if a.opts.TLS == nil {
		return l
	}
	both := &sniffingListener{Listener: l, config: optionalCertificates(a.opts.TLS), decided: make(chan net.Conn), closed: make(chan struct{}), silent: map[net.Conn]bool{}}
	both.running.Go(both.run)
	return both
}

// optionalCertificates returns a configuration that verifies a client certificate only if one is given.
func optionalCertificates(c *tls.Config) *tls.Config {
	next := c.Clone()
	if next.ClientAuth == tls.RequireAndVerifyClientCert {
		next.ClientAuth = tls.VerifyClientCertIfGiven
	}
	if choose := c.GetConfigForClient; choose != nil {
		next.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			c, err := choose(hello)
			if err != nil || c == nil {
				return c, err
			}
			return optionalCertificates(c), nil
		}
	}
	return next
}

// sniffingListener tells TLS from plain connections by their first byte.
type sniffingListener struct {
	net.Listener
	config  *tls.Config
	decided chan net.Conn
	closed  chan struct{}
	err     error // the error that Accept returns; set before closed is closed
	once    sync.Once
	running sync.WaitGroup

	mu     sync.Mutex        // guards silent
	silent map[net.Conn]bool // connections that have sent nothing yet
}

func (b *sniffingListener) run() {
	for {
		conn, err := b.Listener.Accept()
		switch {
		case errors.Is(err, net.ErrClosed):
			b.end(err)
			return
		case err != nil: // for example, too many open files
			if !b.pause() {
				return
			}
			continue
		}
		b.add(conn)
		b.running.Go(func() { b.look(conn) })
	}
}

// add registers a connection that has sent nothing yet.  At the limit it closes a random one: real
// clients send at once, so mostly idle connections are hit.
func (b *sniffingListener) add(conn net.Conn) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.silent) >= maxPending {
		for other := range b.silent {
			other.Close()
			delete(b.silent, other)
			break
		}
	}
	b.silent[conn] = true
}

func (b *sniffingListener) remove(conn net.Conn) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.silent, conn)
}

// pause returns false if the listener was closed meanwhile.
func (b *sniffingListener) pause() bool {
	select {
	case <-time.After(acceptPause):
		return true
	case <-b.closed:
		return false
	}
}

// look reads the first byte of a connection, and passes the connection to Accept.
func (b *sniffingListener) look(conn net.Conn) {
	first := make([]byte, 1)
	conn.SetReadDeadline(time.Now().Add(firstByteTimeout))
	stop := make(chan struct{})
	var closing sync.WaitGroup
	closing.Go(func() {
		select {
		case <-b.closed:
			conn.SetReadDeadline(time.Unix(1, 0))
		case <-stop:
		}
	})
	n, err := conn.Read(first)
	b.remove(conn)
	close(stop)
	// Wait for the goroutine, or it could set its deadline after the deadline is cleared below.
	closing.Wait()
	if n == 0 || err != nil || conn.SetReadDeadline(time.Time{}) != nil {
		conn.Close()
		return
	}
	conn = &peekedConn{Conn: conn, first: first}
	if first[0] == tlsHandshake {
		conn = tls.Server(conn, b.config)
	}
	select {
	case b.decided <- conn:
	case <-b.closed:
		conn.Close()
	}
}

// Accept implements net.Listener.
func (b *sniffingListener) Accept() (net.Conn, error) {
	select {
	case conn := <-b.decided:
		return conn, nil
	case <-b.closed:
		return nil, b.err
	}
}

func (b *sniffingListener) end(err error) {
	b.once.Do(func() {
		b.err = err
		close(b.closed)
	})
}

// Close implements net.Listener.
func (b *sniffingListener) Close() error {
	err := b.Listener.Close()
	b.end(net.ErrClosed)
	b.running.Wait()
	return err
}

// peekedConn is a connection whose first byte was read already.
type peekedConn struct {
	net.Conn
	first []byte
}

// Read implements net.Conn.
func (r *peekedConn) Read(p []byte) (int, error) {
	if len(r.first) > 0 && len(p) > 0 {
		n := copy(p, r.first)
		r.first = r.first[n:]
		return n, nil
	}
	return r.Conn.Read(p)
}
