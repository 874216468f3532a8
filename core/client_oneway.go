package core

import (
	"context"
	"io"
	"log/slog"
	"net"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/dial"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

const (
	// maxDelivery limits how long a discarded plain connection stays open for its oneway calls.
	maxDelivery = time.Hour
	// maxDelivering is the number of such connections at which a proxy's oneway calls wait.  Otherwise
	// each timeout would leave another full socket behind.
	maxDelivering = 4
	deliveryPoll  = 50 * time.Millisecond
)

// exchangeCall is exchange for a call with these flags.  A call of the daemon's own object, such as
// close_stream, needs no delivery if the connection ends.
func (c *clientConn) exchangeCall(ctx context.Context, flags uint16, isOfDaemon bool) (wire.Message, error) {
	expectReply := flags&wire.FlagOneway == 0
	if expectReply || isOfDaemon {
		return c.exchange(ctx, expectReply)
	}
	for c.proxy.delivering.Load() >= maxDelivering && !c.proxy.isClosed() {
		if !deadline.Sleep(ctx, deliveryPoll) {
			return wire.Message{}, c.fault(opSend, false, contextError(ctx))
		}
	}
	m, err := c.exchange(ctx, false)
	if err == nil {
		c.idle.sentOneway()
	}
	return m, err
}

// closeAfterOneway closes a plain connection that no call uses.  If oneway calls still wait in its
// socket, that happens in the background once the server has read them, because the kernel soon gives
// up on a closed socket.
func (c *clientConn) closeAfterOneway() {
	socket, isTCP := dial.BeneathTLS(c.Socket).(*net.TCPConn)
	if !isTCP || !c.idle.hasUnconfirmed() {
		c.Close()
		return
	}
	_, waiting := wire.Sending(socket)
	err := socket.CloseWrite() // This fails after a reset, which means that the server has left bytes unread.
	if err != nil {
		c.reportLostOneway(err)
	}
	if err != nil || waiting == 0 {
		c.Close()
		return
	}
	c.proxy.delivering.Add(1)
	go func() {
		defer c.proxy.delivering.Add(-1)
		defer c.Close()
		socket.SetReadDeadline(time.Now().Add(maxDelivery))
		// The server closes its end when it has read everything.
		if _, err := io.Copy(io.Discard, socket); err != nil {
			c.reportLostOneway(err)
		}
	}()
}

// reportLostOneway makes [Proxy.Close] report that oneway calls may be lost.  The loss of forwarded
// calls is logged too, since their sender never learns of it.
func (c *clientConn) reportLostOneway(cause error) {
	c.proxy.lostOneway.Store(true)
	if v := c.proxy.visitor; v != nil {
		v.conn.daemon.opts.Logger.LogAttrs(context.Background(), slog.LevelWarn, "oneway calls may be lost",
			slog.String("object", v.Object), slog.String("server", c.endpoint), slog.Any("peer", v.conn.peer), slog.Any("error", cause))
	}
}
