package link

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"time"
)

// Listen starts a proxy.  The caller closes it.
func Listen(opts Options) (*Proxy, error) {
	ln, err := net.Listen("tcp", opts.Listen)
	if err != nil {
		return nil, fmt.Errorf("link: %w", err)
	}
	p := &Proxy{
		opts: opts, ln: ln, done: make(chan struct{}), backend: opts.Backend,
		conns: map[*conn]struct{}{}, partitions: map[*silence]struct{}{}, delays: map[string]time.Duration{},
	}
	p.active.Go(p.accept)
	return p, nil
}

// acceptPause is the delay after Accept fails, usually for lack of file descriptors.
const acceptPause = 20 * time.Millisecond

func (p *Proxy) accept() {
	for {
		client, err := p.ln.Accept()
		switch {
		case err == nil:
			p.serve(client.(*net.TCPConn))
		case errors.Is(err, net.ErrClosed):
			return
		default:
			select {
			case <-time.After(acceptPause):
			case <-p.done:
				return
			}
		}
	}
}

// serve starts forwarding a new connection.
func (p *Proxy) serve(client *net.TCPConn) {
	ctx, cancel := context.WithCancel(context.Background()) // a connection lives until it ends or the proxy is closed
	c := &conn{p: p, client: client, cancel: cancel}
	p.mu.Lock()
	if p.closed {
		p.mu.Unlock()
		cancel()
		client.Close()
		return
	}
	p.conns[c] = struct{}{}
	for s := range p.partitions {
		if s.from == "" {
			s.addLocked(c)
			c.held = true
		}
	}
	backend := p.backend
	p.mu.Unlock()
	p.active.Go(func() { c.run(ctx, backend) })
}

// dialTimeout is how long a backend may take to accept a connection.
const dialTimeout = 10 * time.Second

// run forwards until both directions have ended.
func (c *conn) run(ctx context.Context, backend string) {
	defer c.close()
	if c.held {
		c.swallow()
		return
	}
	d := net.Dialer{Timeout: dialTimeout}
	b, err := d.DialContext(ctx, "tcp", backend)
	if err != nil {
		c.vanish(ctx)
		c.reset()
		return
	}
	if !c.attach(b.(*net.TCPConn)) {
		b.Close()
		return
	}
	var near, far stream = c.client, c.backend
	if config := c.p.opts.Decrypt; config != nil {
		near, far = tls.Server(c.client, config), tls.Client(c.backend, config)
	}
	up := newDirection(c, near, far)
	down := newDirection(c, far, near)
	if c.p.opts.From != nil {
		up.who = &caller{}
	}
	c.pumps.Go(func() { down.run(ctx) })
	up.run(ctx)
	c.pumps.Wait()
	if up.failed || down.failed {
		c.reset()
	}
	c.close()
	up.settleCut()
	down.settleCut()
}

// swallow discards the input of a partitioned connection, to notice when the client closes it.
// Clients that time out and reconnect would otherwise use up the file descriptors.
func (c *conn) swallow() {
	buf := make([]byte, 4<<10)
	for {
		if _, err := c.client.Read(buf); err != nil {
			return
		}
	}
}
