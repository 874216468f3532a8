package core

import (
	"context"
	"net"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/internal/deadline"
)

// readInterrupter interrupts the reads of one connection, by its read deadline.  One goroutine at a time may
// be between Begin and End.
//
// To have a context watched costs as much as a short call.  So when two calls in a row have
// contexts that end together, the watch stays for the calls that follow.
type readInterrupter struct {
	conn interface{ SetReadDeadline(time.Time) error }

	mu      sync.Mutex      // guards what follows
	done    <-chan struct{} // of the latest context
	stop    func() bool     // ends the watch of that context; nil if there is none
	stays   bool            // the watch is to outlast End
	reading bool            // somebody is between Begin and End
	cut     bool            // the deadline is in the past
	limited bool            // Begin has set the deadline
	closed  bool
}

// isCancelable reports whether ctx.Done is not nil.  It starts no timer of package deadline.
func isCancelable(ctx context.Context) bool {
	parent, at := deadline.Parts(ctx)
	return !at.IsZero() || parent.Done() != nil
}

// begin makes reads fail with a time-out from the end of ctx on.  The deadline of a context of
// package deadline becomes that of the connection, and only its parent is watched.
func (r *readInterrupter) begin(ctx context.Context) {
	ctx, at := deadline.Parts(ctx)
	done := ctx.Done()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.limited = !at.IsZero(); r.limited {
		r.conn.SetReadDeadline(at)
	}
	if r.stays = done == r.done && !r.closed; !r.stays {
		r.stopLocked()
	}
	r.done, r.reading = done, true
	if r.stop == nil {
		r.stop = context.AfterFunc(ctx, r.onDone)
		return
	}
	r.cutLocked() // the context may have ended between two calls
}

// end makes reads wait again.
func (r *readInterrupter) end() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.cut || r.limited {
		r.conn.SetReadDeadline(time.Time{})
	}
	if r.reading, r.cut = false, false; !r.stays {
		r.stopLocked()
	}
}

// close is for a connection that has ended: no context refers to it any longer.
func (r *readInterrupter) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed, r.stays = true, false; !r.reading {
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

// writeContext writes to conn until ctx ends; what is left then is in parts.
func writeContext(ctx context.Context, conn net.Conn, parts *net.Buffers) (int64, error) {
	if ctx.Done() != nil {
		cut := make(chan struct{})
		stop := context.AfterFunc(ctx, func() {
			conn.SetWriteDeadline(wire.LongAgo)
			close(cut)
		})
		defer func() {
			if !stop() {
				<-cut
				conn.SetWriteDeadline(time.Time{})
			}
		}()
	}
	return parts.WriteTo(conn)
}
