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

	mu        sync.Mutex // guards isWaiting, and is held while a notice is written
	isWaiting bool
}

// begin is called when a request has been read, and before the daemon decides whether to refuse it.
func (w *waitingCaller) begin(request *wire.Message) {
	if w.takesNotices && request.Type == wire.MsgInvoke && request.Flags&wire.FlagOneway == 0 {
		w.setWaiting(true)
	}
}

// end is called before the reply is written.
func (w *waitingCaller) end() {
	if w.takesNotices {
		w.setWaiting(false)
	}
}

func (w *waitingCaller) setWaiting(isWaiting bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.isWaiting = isWaiting
}

// repeatDrainNotice sends notices until the running call of a plain connection ends.
func (c *serverConn) repeatDrainNotice() {
	c.caller.mu.Lock()
	defer c.caller.mu.Unlock()
	if !c.caller.isWaiting {
		return
	}
	if _, err := c.Write(drainNotice); err == nil {
		time.AfterFunc(drainNoticeInterval, c.repeatDrainNotice)
	}
}
