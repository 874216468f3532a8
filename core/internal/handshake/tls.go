package handshake

import (
	"context"
	"crypto/tls"
	"net"
	"runtime"
	"time"
)

// maxTurn is the time after which a step loses its turn.  Cryptography takes far less, so such a
// step is probably blocked in a callback of the tls.Config, and must not hold up other handshakes.
const maxTurn = 20 * time.Millisecond

// Server is tls.Server for a connection whose handshake [Queue.TLS] will run.
func Server(nc net.Conn, config *tls.Config) *tls.Conn {
	return tls.Server(&pacedConn{Conn: nc}, config)
}

// TLS runs the server's handshake.  It takes turns if the connection is from [Server].
func (q *Queue) TLS(ctx context.Context, tc *tls.Conn) error {
	paced, ok := tc.NetConn().(*pacedConn)
	if !ok {
		return tc.HandshakeContext(ctx)
	}
	q.tlsUnderWay.Add(1)
	defer q.tlsUnderWay.Add(-1)
	paced.steps = &steps{ctx: ctx, queue: q}
	defer func() {
		paced.steps.endTurn()
		paced.steps = nil
	}()
	return tc.HandshakeContext(ctx)
}

// pacedConn is the socket beneath TLS.  During the handshake it holds a turn from the end of each
// read until the next read or write, which is when crypto/tls computes.  So a silent or distant
// client holds no turn while the server waits for it.
type pacedConn struct {
	net.Conn
	steps  *steps      // nil outside the handshake
	chosen *tls.Config // the configuration of the handshake
}

func (c *pacedConn) Read(b []byte) (int, error) {
	if c.steps == nil {
		return c.Conn.Read(b)
	}
	c.steps.endTurn()
	n, err := c.Conn.Read(b)
	if err != nil {
		return n, err
	}
	if err := c.steps.awaitTurn(); err != nil {
		return 0, err
	}
	return n, nil
}

func (c *pacedConn) Write(b []byte) (int, error) {
	if c.steps != nil {
		c.steps.hasBegun = true
		c.steps.endTurn()
	}
	return c.Conn.Write(b)
}

// steps is the state of one TLS handshake in the queue.
type steps struct {
	ctx      context.Context
	queue    *Queue
	hasBegun bool        // the server has answered the client's hello
	turn     *time.Timer // ends the latest turn after maxTurn; it is nil before the first
}

func (s *steps) awaitTurn() error {
	if err := s.queue.enter(s.ctx, s.hasBegun); err != nil {
		return err
	}
	isFirst := s.turn == nil
	s.turn = time.AfterFunc(maxTurn, s.queue.Leave)
	isCrowded := s.queue.tlsUnderWay.Load() > int64(s.queue.limit)
	if isFirst && isCrowded {
		// This lets established connections go first.  It also lets the other handshakes reach the
		// queue: with one processor they would wait in the Go scheduler, which takes the oldest first.
		// Later steps do not yield, or busy methods would delay each of them.
		runtime.Gosched()
	}
	return nil
}

func (s *steps) endTurn() {
	if s.turn == nil {
		return
	}
	holdsTurn := s.turn.Stop()
	if holdsTurn {
		s.queue.Leave()
	}
}
