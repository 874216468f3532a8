package core

import (
	"encoding/binary"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/internal/replycache"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// replyRetention is the client's annotation PCKA: how many milliseconds the server retains cached
// replies after the connection ends.
var replyRetention = binary.BigEndian.AppendUint32(nil, uint32(2*time.Minute/time.Millisecond))

// readCacheSession reads annotation PCKA of a server.
func (c *clientConn) readCacheSession(m wire.Message) {
	data, ok := m.Annotation(wire.AnnotationReplyCache)
	if !ok {
		return
	}
	c.cache = replycache.NewCaller(data)
	for name, contract := range c.members.Contracts {
		if known := c.members.methods.named(name); known != nil && contract.Repeat() == expose.Once {
			known.cached = !known.oneway
		}
	}
}

// confirmReplies tells the server that the client has every reply of an idle connection, so that it
// can evict them at once.  Otherwise programs that connect for each call would fill the cache.
func (c *clientConn) confirmReplies() {
	confirmation := noCallMeta.with(wire.AnnotationReplyCache, nil)
	empty := func(dst []byte) ([]byte, error) { return dst, nil }
	// A write to a server that has closed its end would cause a reset, which looks like lost calls.
	if c.cache.Kept && c.isQuiet() && c.encode(wire.Header{Type: wire.MsgPing}, confirmation, time.Time{}, empty) == nil {
		c.Socket.SetWriteDeadline(time.Now().Add(closeTimeout))
		c.Write(c.Out) // if this fails, the server only retains the replies for longer
	}
}

// lacksCacheSession reports whether the reply to a call must be cached, although the server had no
// room at the handshake.  method may be nil.
func (c *clientConn) lacksCacheSession(method *remoteMethod, flags uint16) bool {
	return method != nil && method.cached && !c.cache.Kept && flags&wire.FlagOneway == 0
}

// checkCacheRoom rejects a call whose reply must be cached if the server's cache is full.
func (c *clientConn) checkCacheRoom(method *remoteMethod, flags uint16) error {
	if !c.lacksCacheSession(method, flags) {
		return nil
	}
	e := errNoRoom()
	e.NotExecuted = true
	return e
}

func errNoRoom() *python.Exception {
	return python.DaemonError.New("the call was not run: %v", replycache.ErrFull)
}

// confirmReplies retires the connection, and lets the server evict its cached replies if nobody may
// ask for one.  A router never confirms, because it does not know what its client has received.
func (m *muxConn) confirmReplies() {
	m.mu.Lock()
	defer m.mu.Unlock()
	hasAllReplies := m.inflight.Load() == 0 && !m.missesReply.Load()
	if !m.c.cache.Kept || !hasAllReplies || m.err != nil || m.c.proxy.visitor != nil {
		return
	}
	m.retireLocked()
	// Without the oneway flag, a router would wait for the answer, and suspect the server.
	header := wire.Header{Type: wire.MsgPing, Serializer: wire.PingSerializer, Flags: wire.FlagOneway, Seq: wire.NoticeSeq}
	if message, err := wire.AppendMessage(nil, header, Annotations{wire.AnnotationReplyCache: nil}, nil); err == nil {
		m.postLocked(message)
	}
}
