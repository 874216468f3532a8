package transport

import (
	"bufio"
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// mux multiplexes concurrent requests over one connection.  It is safe for concurrent use.
type mux struct {
	conn      net.Conn
	w         frameWriter
	ping      frame
	pingAfter time.Duration
	done      chan struct{}

	mu      sync.Mutex // guards what follows
	number  uint64
	pending map[uint64]chan frame
	heard   uint64 // number of responses received
	closed  bool
}

// newMux returns a mux over conn, on which a write may take timeout.  The caller runs Run.
//
// A positive pingAfter enables keepalives, which detect a connection that a firewall or NAT has
// dropped.  When responses are due and none has come for that period, the mux sends ping, which the
// peer answers at once.  After two more silent periods it closes the connection, and the pending
// calls fail.
func newMux(conn net.Conn, timeout, pingAfter time.Duration, ping frame) *mux {
	return &mux{
		conn: conn, w: frameWriter{Conn: conn, Timeout: timeout}, ping: ping, pingAfter: pingAfter,
		done: make(chan struct{}), pending: map[uint64]chan frame{},
	}
}

// Run delivers responses to their callers until the connection ends.
func (l *mux) Run() {
	var watching sync.WaitGroup
	defer watching.Wait()
	if l.pingAfter > 0 {
		watching.Go(l.watch)
	}
	defer close(l.done)
	defer l.conn.Close()
	r := bufio.NewReader(l.conn)
	for {
		f, err := readFrame(r)
		l.mu.Lock()
		if err != nil {
			l.closed = true
			for _, c := range l.pending {
				close(c)
			}
			clear(l.pending)
			l.mu.Unlock()
			return
		}
		c := l.pending[f.Number]
		delete(l.pending, f.Number)
		l.heard++
		l.mu.Unlock()
		if c != nil {
			c <- f // buffered, so this never blocks
		}
	}
}

// Done returns a channel that is closed when the connection has ended.
func (l *mux) Done() <-chan struct{} { return l.done }

// IsAlive reports whether the link takes requests.
func (l *mux) IsAlive() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.closed
}

// errNotSent is the error of a call on a link that had ended before.  After any other error the
// request may have been handled.
var errNotSent = errors.New("connection closed")

// roundTrip sends a request whose body consists of the parts, and waits for its answer.  It gives up
// when ctx ends or giveUp is closed.
func (l *mux) roundTrip(ctx context.Context, giveUp <-chan struct{}, kind byte, parts ...[]byte) (frame, error) {
	number, heard, answer := l.expect()
	if answer == nil {
		return frame{}, errNotSent
	}
	if err := l.w.Write(number, kind, parts...); err != nil {
		l.forget(number)
		l.conn.Close()
		return frame{}, err
	}
	select {
	case f, ok := <-answer:
		if !ok {
			return frame{}, errors.New("connection closed")
		}
		return f, nil
	case <-giveUp:
		l.forget(number)
		return frame{}, errors.New("given up")
	case <-ctx.Done():
		// If no response has come since the request was sent, the connection may be dead.  Or the
		// timeout was short and the peer is merely busy, and closing would fail all other requests.
		// So with keepalives the response stays due, which makes watch probe the connection.
		if l.pingAfter <= 0 && l.forget(number) == heard && ctx.Err() == context.DeadlineExceeded {
			l.conn.Close()
		}
		return frame{}, context.Cause(ctx)
	}
}

// expect registers a request.  It returns the request's number, the count of responses received so
// far, and the channel for its response.  The channel is nil if the link has ended.
func (l *mux) expect() (number, heard uint64, answer chan frame) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.number++
	if !l.closed {
		answer = make(chan frame, 1)
		l.pending[l.number] = answer
	}
	return l.number, l.heard, answer
}

// forget unregisters a request, and returns the count of responses received so far.
func (l *mux) forget(number uint64) (heard uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.pending, number)
	return l.heard
}

// watch sends keepalives, and closes the connection if they go unanswered, see [newMux].
func (l *mux) watch() {
	seen := uint64(0)
	for silent := 0; ; {
		select {
		case <-deadline.Tick(l.pingAfter):
		case <-l.done:
			return
		}
		l.mu.Lock()
		heard, due := l.heard, len(l.pending) > 0
		l.mu.Unlock()
		if !due || heard != seen {
			silent, seen = 0, heard
			continue
		}
		silent++
		if (silent == 1 && !l.sendPing()) || silent == 3 {
			l.conn.Close()
			return
		}
	}
}

// sendPing reports whether ping was written.  Nobody waits for its answer.
func (l *mux) sendPing() bool {
	number, _, _ := l.expect()
	return l.w.Write(number, l.ping.Kind, l.ping.Body) == nil
}
