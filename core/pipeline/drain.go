package pipeline

import (
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
)

// maxNoticeBody bounds the annotations of a drain notice, which has no payload.
const maxNoticeBody = 256

// LastDrainNotice returns when the server last said that it is shutting down and still works on a
// request, or the zero time.  Notices are read by [Conn.Wait] and [Conn.Receive].  Stock servers send
// none.
func (c *Conn) LastDrainNotice() time.Time {
	if at := c.drainNotice.Load(); at != nil {
		return *at
	}
	return time.Time{}
}

// skipDrainNotices waits for the beginning of a message that is not a drain notice.
func (c *Conn) skipDrainNotices() error {
	for {
		if _, err := c.wire.In.Peek(1); err != nil {
			return err
		}
		size, err := c.peekDrainNotice()
		if size == 0 {
			return err
		}
		c.drainNotice.Store(new(time.Now()))
		c.wire.In.Discard(size)
	}
}

// peekDrainNotice returns the size of the next message if that is a drain notice, and otherwise zero.
// It leaves a malformed message to the reader of replies.
func (c *Conn) peekDrainNotice() (size int, err error) {
	head, err := c.wire.In.Peek(wire.HeaderBytes)
	if err != nil {
		return 0, err
	}
	h, malformed := wire.ParseHeader(head, wire.MaxSendBytes)
	mayBeNotice := malformed == nil && h.Seq == wire.NoticeSeq && h.BodyLen() <= maxNoticeBody
	if !mayBeNotice {
		return 0, nil
	}
	message, err := c.wire.In.Peek(wire.HeaderBytes + int(h.BodyLen()))
	if err != nil {
		return 0, err
	}
	m, _, malformed := wire.ParseMessage(message, maxNoticeBody)
	if malformed != nil || !m.IsDrainNotice() {
		return 0, nil
	}
	return len(message), nil
}
