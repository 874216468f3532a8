package nameserver

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

// Respond answers Pyro's broadcast lookups (a datagram "GET_NSURI") on conn with uri until ctx
// ends, and returns ctx's cause.  It does not answer while ready returns false.  An unspecified
// host in uri is replaced by the local address that faces the client.  A uri longer than the 100
// bytes that Pyro's clients read is an error.  The caller closes conn, and must not use it in the
// meantime.
func Respond(ctx context.Context, conn net.PacketConn, uri python.URI, ready func() bool) error {
	if n := len(uri.String()); n > protocol.MaxBroadcastReply {
		return fmt.Errorf("naming: respond: %v has %d bytes, Pyro's clients read %d: advertise a shorter host", uri, n, protocol.MaxBroadcastReply)
	}
	stop := context.AfterFunc(ctx, func() {
		// SetReadDeadline fails only on a closed connection, which ends the reads as well.
		_ = conn.SetReadDeadline(time.Unix(1, 0))
	})
	defer stop()
	buf := make([]byte, len(protocol.BroadcastRequest)+1) // the extra byte detects a longer datagram
	for {
		n, from, err := conn.ReadFrom(buf)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if errors.Is(err, net.ErrClosed) {
			return fmt.Errorf("naming: respond: %w", err)
		}
		if err != nil {
			deadline.Sleep(ctx, readRetryDelay) // do not spin on a socket that keeps failing
			continue
		}
		if string(buf[:n]) != protocol.BroadcastRequest || !ready() {
			continue
		}
		if reply := replyTo(from, uri); len(reply) <= protocol.MaxBroadcastReply {
			// The client retries if the reply is lost.
			_, _ = conn.WriteTo([]byte(reply), from)
		}
	}
}

// readRetryDelay is the time between two attempts to read from a socket that fails.
const readRetryDelay = 50 * time.Millisecond

// replyTo returns uri with a host that the client can reach.
func replyTo(client net.Addr, uri python.URI) string {
	if host, err := netip.ParseAddr(uri.Host); uri.Host != "" && (err != nil || !host.IsUnspecified()) {
		return uri.String()
	}
	if local, ok := localAddressFor(client); ok {
		uri.Host = local
	}
	return uri.String()
}

// localAddressFor returns the source address of packets to the client.  It sends nothing.
func localAddressFor(client net.Addr) (string, bool) {
	c, err := net.Dial("udp", client.String())
	if err != nil {
		return "", false
	}
	defer c.Close()
	local, ok := c.LocalAddr().(*net.UDPAddr)
	if !ok {
		return "", false
	}
	return local.AddrPort().Addr().Unmap().WithZone("").String(), true
}
