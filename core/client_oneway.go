package core

import (
	"context"
	"io"
	"log/slog"
	"net"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/dial"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
)

// maxDelivery limits how long a discarded plain connection stays open for its oneway calls.
const maxDelivery = time.Hour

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
	go func() {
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
