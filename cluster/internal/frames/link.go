package frames

import (
	"bufio"
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/deadline"
)

// Link is a connection on which many requests can be under way at once.  It is safe for concurrent
// use.
type Link struct {
	conn     net.Conn
	w        Writer
	ping     Frame
	patience time.Duration
	done     chan struct{}

	mu      sync.Mutex // guards what follows
	number  uint64
	pending map[uint64]chan Frame
	heard   uint64 // answers so far
	closed  bool
}

// NewLink returns a link over conn, on which a write may take timeout.  Run must follow.
//
// If patience is positive, the link finds out when the network has forgotten the connection.  It
// looks once in each such period.  When answers are due and none has come for a period, it sends
// ping, which the other side must answer at once.  When nothing has come for two more periods, it
// closes the connection.  Calls that are under way then fail.
func NewLink(conn net.Conn, timeout, patience time.Duration, ping Frame) *Link {
	return &Link{
		conn: conn, w: Writer{Conn: conn, Timeout: timeout}, ping: ping, patience: patience,
		done: make(chan struct{}), pending: map[uint64]chan Frame{},
	}
}

// Run hands out answers until the connection ends.
func (l *Link) Run() {
	var watching sync.WaitGroup
	defer watching.Wait()
	if l.patience > 0 {
		watching.Go(l.watch)
	}
	defer close(l.done)
	defer l.conn.Close()
	r := bufio.NewReader(l.conn)
	for {
		f, err := Read(r)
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
			c <- f // has room for the one answer
		}
	}
}

// Done returns a channel that is closed when the connection has ended.
func (l *Link) Done() <-chan struct{} { return l.done }

// IsAlive reports whether the link takes requests.
func (l *Link) IsAlive() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.closed
}

// ErrNotSent is the error of a call on a link that had ended before.  After any other error the
// request may have been handled.
var ErrNotSent = errors.New("connection closed")

// Call sends a request whose body consists of the parts, and waits for its answer.  It gives up
// when ctx ends or giveUp is closed.
func (l *Link) Call(ctx context.Context, giveUp <-chan struct{}, kind byte, parts ...[]byte) (Frame, error) {
	number, heard, answer := l.expect()
	if answer == nil {
		return Frame{}, ErrNotSent
	}
	if err := l.w.Write(number, kind, parts...); err != nil {
		l.forget(number)
		l.conn.Close()
		return Frame{}, err
	}
	select {
	case f, ok := <-answer:
		if !ok {
			return Frame{}, errors.New("connection closed")
		}
		return f, nil
	case <-giveUp:
		l.forget(number)
		return Frame{}, errors.New("given up")
	case <-ctx.Done():
		// If no answer has come since the request was sent, the connection may be dead.  Or the
		// caller is impatient, and the other node merely busy: to close the connection would fail
		// the requests of all others.  So the answer stays due, which has watch look whether the
		// connection lives.
		if l.patience <= 0 && l.forget(number) == heard && ctx.Err() == context.DeadlineExceeded {
			l.conn.Close()
		}
		return Frame{}, context.Cause(ctx)
	}
}

// expect numbers a request.  It also returns how many answers the link has had, and where that to
// this request will come.  The channel is nil if the link has ended.
func (l *Link) expect() (number, heard uint64, answer chan Frame) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.number++; !l.closed {
		answer = make(chan Frame, 1)
		l.pending[l.number] = answer
	}
	return l.number, l.heard, answer
}

// forget gives a request up, and returns how many answers the link has had.
func (l *Link) forget(number uint64) (heard uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.pending, number)
	return l.heard
}

// watch closes a connection that the network has forgotten, see [NewLink].
func (l *Link) watch() {
	seen := uint64(0)
	for silent := 0; ; {
		select {
		case <-deadline.Tick(l.patience):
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
		if silent++; silent == 1 && !l.sendPing() || silent == 3 {
			l.conn.Close()
			return
		}
	}
}

// sendPing reports whether ping was written.  Nobody waits for its answer.
func (l *Link) sendPing() bool {
	number, _, _ := l.expect()
	return l.w.Write(number, l.ping.Kind, l.ping.Body) == nil
}
