// Package handshake lets a daemon recover when all its clients connect at once.
//
// Clients abandon a slow handshake and start another.  A server that shares its CPU among all
// handshakes, or takes the oldest first, then finishes each one too late, and the storm never ends.
// So the CPU-heavy steps wait in a queue for a turn.  Handshakes in progress go first.  Among new
// handshakes the newest goes first, since its client is furthest from its timeout (LIFO; B.  Maurer,
// Fail at Scale).  A client that has disconnected gets no turn.
package handshake

import (
	"container/list"
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/socket"
)

// hangUpCheck is how often a queued handshake checks whether its client has disconnected.  Without
// the check, abandoned handshakes would stay at the end of the queue, and use up the daemon's
// connections.
const hangUpCheck = 500 * time.Millisecond

// ErrClientLeft means that a handshake was skipped because its client had disconnected.
var ErrClientLeft = errors.New("the client has hung up before its turn")

type clientKey struct{}

// WithClient returns the context for the handshake on a socket.
func WithClient(ctx context.Context, raw net.Conn) context.Context {
	return context.WithValue(ctx, clientKey{}, raw)
}

func hasClientLeft(ctx context.Context) bool {
	raw, _ := ctx.Value(clientKey{}).(net.Conn)
	return socket.HasHungUp(raw)
}

// Queue gives turns to a limited number of handshakes at a time.
type Queue struct {
	limit       int
	tlsUnderWay atomic.Int64 // counts TLS handshakes, also while they wait for their clients

	mu      sync.Mutex // guards what follows
	running int
	// Each element is a channel that is closed when its turn has come.  The front goes first.
	begun, fresh list.List
}

// NewQueue returns a queue that gives limit turns at a time.
func NewQueue(limit int) *Queue { return &Queue{limit: limit} }

// Enter waits for the first turn of a handshake.  It fails if ctx ends, or if the client that
// [WithClient] has put there hangs up.  After success the caller must call Leave.
func (q *Queue) Enter(ctx context.Context) error { return q.enter(ctx, false) }

// enter waits for a turn.  A handshake in progress (hasBegun) gets one even if its client has
// disconnected, because the client may have sent an alert that belongs in the log, for example about
// the server's certificate.
func (q *Queue) enter(ctx context.Context, hasBegun bool) error {
	turn, giveUp := q.join(hasBegun)
	for {
		hasTurn := false
		select {
		case <-turn:
			hasTurn = true
		case <-time.After(hangUpCheck):
		case <-ctx.Done():
			giveUp()
			return ctx.Err()
		}
		if !hasBegun && hasClientLeft(ctx) {
			giveUp()
			return ErrClientLeft
		}
		if hasTurn {
			return nil
		}
	}
}

// join takes a place in the queue.  giveUp frees that place, or the turn if it has come.
func (q *Queue) join(hasBegun bool) (turn chan struct{}, giveUp func()) {
	turn = make(chan struct{})
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.running < q.limit {
		q.running++
		close(turn)
		return turn, q.Leave
	}
	line, push := &q.fresh, q.fresh.PushFront
	if hasBegun {
		line, push = &q.begun, q.begun.PushBack
	}
	place := push(turn)
	return turn, func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		select {
		case <-turn:
			q.leaveLocked()
		default:
			line.Remove(place)
		}
	}
}

// Leave ends a turn.
func (q *Queue) Leave() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.leaveLocked()
}

func (q *Queue) leaveLocked() {
	for _, line := range []*list.List{&q.begun, &q.fresh} {
		if line.Len() > 0 {
			next := line.Remove(line.Front()).(chan struct{})
			close(next)
			return
		}
	}
	q.running--
}
