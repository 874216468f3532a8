package core

import (
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
)

// drainNotice tells a client that the daemon shuts down.  Encoding these constants cannot fail.
var drainNotice, _ = wire.AppendMessage(nil, wire.Header{Type: wire.MsgResult, Serializer: msgpackID, Seq: wire.NoticeSeq},
	Annotations{wire.AnnotationDrain: nil}, nil)

// announceDrain sends the notice on a multiplexed connection.
func (c *serverConn) announceDrain() {
	(*c.sendNotice.Load())(drainNotice) // a client that is gone need not know
}

const drainNoticeInterval = 200 * time.Millisecond

// waitingCaller is the caller of a plain connection while its method runs.  It cannot send PING, and
// a draining daemon accepts no probes.  So it gets the notice again and again, or it would take the
// daemon for dead, and repeat the call elsewhere.
type waitingCaller struct {
	takesNotices bool // belongs to the connection's goroutine

	mu          sync.Mutex // guards what follows, and is held while a notice is written
	isWaiting   bool
	isNoticeDue bool // a timer will call repeatDrainNotice
}

// beginWaiting is called when a request has been read, and before the daemon decides whether to refuse it.
func (c *serverConn) beginWaiting(request *wire.Message) {
	w := &c.caller
	if !w.takesNotices || request.Type != wire.MsgInvoke || request.Flags&wire.FlagOneway != 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.isWaiting = true
	if c.isDraining() { // A stream may still ask for its next item.
		c.scheduleDrainNoticeLocked()
	}
}

// end is called before the reply is written.
func (w *waitingCaller) end() {
	if w.takesNotices {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.isWaiting = false
	}
}

// repeatDrainNotice sends notices until the running call of a plain connection ends.
func (c *serverConn) repeatDrainNotice() {
	c.caller.mu.Lock()
	defer c.caller.mu.Unlock()
	c.caller.isNoticeDue = false
	if !c.caller.isWaiting {
		return
	}
	if _, err := c.Write(drainNotice); err == nil {
		c.scheduleDrainNoticeLocked()
	}
}

func (c *serverConn) scheduleDrainNoticeLocked() {
	if !c.caller.isNoticeDue {
		c.caller.isNoticeDue = true
		time.AfterFunc(drainNoticeInterval, c.repeatDrainNotice)
	}
}
