package dial

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"

	"github.com/pyro-cluster/pyro-cluster/core/internal/handshake"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
)

// AcceptTLS does the server's TLS handshake, if the connection uses TLS, under the current
// deadline. raw is the underlying socket.  If TLS is optional, the client's first byte decides.
// Otherwise a Pyro client without TLS gets a refusal that says so.
func AcceptTLS(ctx context.Context, c *wire.Conn, raw net.Conn, config *tls.Config, optional bool, queue *handshake.Queue) (*tls.ConnectionState, error) {
	if config != nil && optional {
		if err := chooseTLS(c, raw, config); err != nil {
			return nil, err
		}
	}
	tc, ok := c.Socket.(*tls.Conn)
	if !ok {
		return nil, nil
	}
	err := queue.TLS(ctx, tc)
	if err == nil {
		return new(tc.ConnectionState()), nil
	}
	if plain, ok := errors.AsType[tls.RecordHeaderError](err); ok && plain.Conn != nil {
		switch {
		case string(plain.RecordHeader[:]) == Knock:
			return nil, ErrKnock
		case string(plain.RecordHeader[:4]) == wire.HeaderTag:
			refusePlain(plain.Conn)
		}
	}
	mayHaveSentAlert := !errors.Is(err, os.ErrDeadlineExceeded) && !errors.Is(err, handshake.ErrClientLeft)
	if mayHaveSentAlert {
		wire.HangUp(raw) // a plain Close could reset the connection and lose the alert
	}
	return nil, fmt.Errorf("TLS: %w", err)
}

// Knock is what a health check sends in place of a TLS handshake, to see that the server still accepts
// connections.  The server answers with its id, and hangs up.  It has the length of a record's header,
// and begins with recordHandshake.
const Knock = "\x16PCHT"

// ErrKnock is the error of [AcceptTLS] for a [Knock], which the caller must answer.
var ErrKnock = errors.New("a health check has knocked")

// recordHandshake is the first byte of a connection by TLS (RFC 8446, 5.1); Pyro's messages begin
// with HeaderTag.
const recordHandshake = 0x16

// chooseTLS wraps the connection in TLS if the client begins a TLS handshake.  Other connections
// stay unwrapped, so that their calls pay nothing for the option.
func chooseTLS(c *wire.Conn, raw net.Conn, config *tls.Config) error {
	first, err := c.In.Peek(1)
	if err != nil || first[0] != recordHandshake {
		return err
	}
	read, _ := c.In.Peek(c.In.Buffered())
	c.Socket = handshake.Server(&wire.Resumed{Conn: raw, Left: read}, config)
	c.In = wire.NewBuffer(c.Socket)
	return nil
}

// refusePlain tells a client that connected without TLS that TLS is required.
func refusePlain(nc net.Conn) {
	payload, err := AppendRefusal(nil, MarshalID, errcode.ReasonNoTLS)
	if err != nil {
		return
	}
	if out, err := wire.AppendMessage(nil, wire.Header{Type: wire.MsgConnectFail, Serializer: MarshalID}, RefusalAnnotations(errcode.ReasonNoTLS), payload); err == nil {
		nc.Write(out) // best effort
	}
}
