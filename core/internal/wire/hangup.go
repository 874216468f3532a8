package wire

import (
	"io"
	"net"
	"time"
)

// Resumed is a connection that first replays bytes that were already read from it.
type Resumed struct {
	net.Conn
	Left []byte // the bytes still to be replayed
}

func (c *Resumed) Read(b []byte) (int, error) {
	if len(c.Left) == 0 {
		return c.Conn.Read(b)
	}
	n := copy(b, c.Left)
	c.Left = c.Left[n:]
	return n, nil
}

// HangUp half-closes nc and briefly drains it.  Closing a socket with unread bytes resets it, and
// the client may lose the last message.
func HangUp(nc net.Conn) {
	if half, ok := nc.(interface{ CloseWrite() error }); ok && half.CloseWrite() == nil {
		nc.SetReadDeadline(time.Now().Add(lingerTimeout))
		io.CopyN(io.Discard, nc, lingerBytes)
	}
}

const (
	lingerTimeout = 500 * time.Millisecond
	lingerBytes   = 1 << 20
)
