package core

import (
	"context"
	"net"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// readInterrupter cancels reads of a connection by setting its read deadline.  One goroutine at a
// time may be between begin and end.
//
// Registering with a context costs as much as a short call.  So if two consecutive calls have the
// same Done channel, the registration stays for the calls that follow.
type readInterrupter struct {
	conn interface{ SetReadDeadline(time.Time) error }

	mu      sync.Mutex      // guards what follows
	done    <-chan struct{} // Done channel of the latest context
	stop    func() bool     // unregisters from that context; may be nil
	stays   bool            // the registration outlasts end
	reading bool            // a goroutine is between begin and end
	cut     bool            // the deadline is in the past
	limited bool            // begin has set the deadline
	closed  bool
}

// isCancelable reports whether ctx.Done is not nil.  It starts no timer of package deadline.
func isCancelable(ctx context.Context) bool {
	parent, at := deadline.Parts(ctx)
	return !at.IsZero() || parent.Done() != nil
}

// begin makes reads fail with a timeout once ctx ends.  For a context of package deadline, it sets
// the socket's deadline and registers with the parent only.
func (r *readInterrupter) begin(ctx context.Context) {
	ctx, at := deadline.Parts(ctx)
	done := ctx.Done()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.limited = !at.IsZero()
	if r.limited {
		r.conn.SetReadDeadline(at)
	}
	r.stays = done == r.done && !r.closed
	if !r.stays {
		r.stopLocked()
	}
	r.done, r.reading = done, true
	if r.stop == nil {
		r.stop = context.AfterFunc(ctx, r.onDone)
		return
	}
	r.cutLocked() // the context may have ended between two calls
}

// end undoes begin: it clears the read deadline, so that reads block again.
func (r *readInterrupter) end() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.cut || r.limited {
		r.conn.SetReadDeadline(time.Time{})
	}
	r.reading, r.cut = false, false
	if !r.stays {
		r.stopLocked()
	}
}

// close unregisters for good, so that no context keeps a closed connection alive.
func (r *readInterrupter) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closed, r.stays = true, false
	if !r.reading {
		r.stopLocked()
	}
}

// onDone is called when a context has ended, which may be that of an earlier call.
func (r *readInterrupter) onDone() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cutLocked()
}

// cutLocked interrupts the reader if its context has ended.
func (r *readInterrupter) cutLocked() {
	select {
	case <-r.done:
		if r.reading && !r.cut {
			r.cut = true
			r.conn.SetReadDeadline(wire.LongAgo)
		}
	default:
	}
}

func (r *readInterrupter) stopLocked() {
	if r.stop != nil {
		r.stop()
		r.stop = nil
	}
}

// writeContext writes parts to conn until ctx ends. parts holds the unwritten rest afterwards.
func writeContext(ctx context.Context, conn net.Conn, parts *net.Buffers) (int64, error) {
	if ctx.Done() != nil {
		cut := make(chan struct{})
		stop := context.AfterFunc(ctx, func() {
			conn.SetWriteDeadline(wire.LongAgo)
			close(cut)
		})
		defer func() {
			if !stop() {
				// The callback has started.  Wait for it, or it could expire the deadline again
				// after the reset, and the next write would fail.
				<-cut
				conn.SetWriteDeadline(time.Time{})
			}
		}()
	}
	return parts.WriteTo(conn)
}
