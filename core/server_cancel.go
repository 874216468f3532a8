package core

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
)

// This file detects calls whose callers have given up.  On a plain connection, the client
// disconnects.  On a multiplexed connection, it may also send a cancellation for a single call.

// mayBeCanceled reports whether [DaemonOptions].CancelAbandoned applies to the method.  Oneway
// methods are exempt, and so are methods whose results are cached for a retry, such as the writes of
// replicated objects.
func (m *method) mayBeCanceled() bool {
	repeat := m.Contract.Repeat()
	return !m.Oneway && repeat != expose.Once && repeat != expose.Numbered
}

// mayCancel reports whether [DaemonOptions].CancelAbandoned applies to a request.
func (o *object) mayCancel(name string, flags uint16) bool {
	if flags&wire.FlagOneway != 0 {
		return false
	}
	if flags&wire.FlagBatch == 0 {
		m := o.methods[name]
		return m == nil || m.mayBeCanceled() // without a method, the request is for an attribute
	}
	for _, m := range o.methods { // a batch has one context for all its calls
		if !m.mayBeCanceled() {
			return false
		}
	}
	return true
}

// watchCaller makes the call's context end when the caller gives up.  stop ends the context too,
// unless a stream has taken it over.
func (c *servedCall) watchCaller() (stop func()) {
	ctx, cancel := context.WithCancel(c.Context)
	c.Context, c.cancel = ctx, cancel
	abandon := func() {
		c.abandoned.Store(true)
		cancel()
	}
	var unwatch func()
	if c.waiting == nil {
		unwatch = c.conn.watchDisconnect(abandon)
	} else {
		if c.waiting.Err() != nil {
			abandon() // AfterFunc is asynchronous, and would let the method start
		}
		stopWaiting := context.AfterFunc(c.waiting, abandon)
		unwatch = func() { stopWaiting() }
	}
	return func() {
		unwatch()
		if c.abandoned.Load() {
			c.observation.callerGaveUp()
		}
		c.takeCancel()()
	}
}

// muxCallers knows which callers of a multiplexed connection still wait.  Any goroutine may call
// hangUp; the rest belongs to the leader.
type muxCallers struct {
	connected context.Context
	hangUp    context.CancelFunc
	latest    map[uint16]context.CancelFunc // cancels the latest call; keyed by sequence number
}

func newMuxCallers() *muxCallers {
	callers := &muxCallers{latest: make(map[uint16]context.CancelFunc)}
	callers.connected, callers.hangUp = context.WithCancel(context.Background())
	return callers
}

// add returns a context that ends when the caller of r gives up.  It returns nil unless r is a call
// that expects a reply.
func (m *muxCallers) add(r *incoming) context.Context {
	if r.Type != wire.MsgInvoke || r.Flags&wire.FlagOneway != 0 {
		return nil
	}
	m.giveUp(r.Seq) // this frees the context of the earlier call, which has had its reply
	waiting, giveUp := context.WithCancel(m.connected)
	m.latest[r.Seq] = giveUp
	return waiting
}

// giveUp cancels the call with that sequence number.  It has no effect if the call has ended.
func (m *muxCallers) giveUp(seq uint16) {
	if giveUp := m.latest[seq]; giveUp != nil {
		giveUp()
	}
}

// isCancellation reports whether m cancels the call that has the same sequence number.
func isCancellation(m *wire.Message) bool {
	return m.Type == wire.MsgPing && m.Flags&wire.FlagOneway != 0 && m.HasAnnotation(wire.AnnotationCancel)
}

// watchDisconnectAfter is how long a call may block before its connection is watched for a
// disconnect.  Quick calls thus need no goroutine for it.
const watchDisconnectAfter = 50 * time.Millisecond

// watchDisconnect calls ended if the client disconnects while the connection's only reader runs a
// method.  Otherwise nobody would notice for as long as the method blocks.  The caller must call
// stop before it reads again.  Bytes that arrive meanwhile stay in the read buffer, and may
// overwrite those of the request.
func (c *serverConn) watchDisconnect(ended func()) (stop func()) {
	var stopped atomic.Bool
	looked := make(chan struct{})
	timer := time.AfterFunc(watchDisconnectAfter, func() {
		defer close(looked)
		if c.awaitDisconnect(&stopped) {
			ended()
		}
	})
	return func() {
		if timer.Stop() {
			return
		}
		// Interrupt the watcher's read, and wait for it to return: the read buffer allows only one
		// reader at a time.
		stopped.Store(true)
		c.Socket.SetReadDeadline(wire.LongAgo)
		<-looked
		if c.ctx.Err() == nil {
			c.Socket.SetReadDeadline(time.Time{}) // wait restores Shutdown's deadline
		}
	}
}

// awaitDisconnect reads ahead, and reports whether it has met the end of the connection.  It gives
// up when the read buffer is full, or when stopped is set and the read deadline passes.
func (c *serverConn) awaitDisconnect(stopped *atomic.Bool) bool {
	for c.In.Buffered() < wire.MaxReadBuffer && !stopped.Load() && c.ctx.Err() == nil {
		_, err := c.In.Peek(c.In.Buffered() + 1)
		if wire.IsTimeout(err) {
			c.Socket.SetReadDeadline(time.Time{}) // Shutdown's deadline is meant for idle connections
		} else if err != nil {
			return true
		}
	}
	return false
}
