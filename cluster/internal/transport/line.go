package transport

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"time"
)

// Line is a connection for one small request at a time.  The goroutine that sends also reads the
// response, so no other one has to be woken.  No large request is ever ahead of it, so sending
// never blocks.
//
// One goroutine at a time may use a line.
type Line struct {
	conn   net.Conn
	r      *bufio.Reader
	out    []byte
	forget func() bool // stops the context from closing the connection
}

// maxAnswer is the size of the largest frame that a line receives.
const maxAnswer = 8 << 10

// NewLine returns a line over conn, which is closed when ctx ends.
func NewLine(ctx context.Context, conn net.Conn) *Line {
	forget := context.AfterFunc(ctx, func() { conn.Close() })
	return &Line{conn: conn, r: bufio.NewReaderSize(conn, maxAnswer), forget: forget}
}

// Close closes the connection.
func (l *Line) Close() {
	l.forget()
	l.conn.Close()
}

// Send sends a request.  The last one must have been answered.
func (l *Line) Send(kind byte, body []byte) error {
	l.out = append(appendHeader(l.out[:0], len(body), 0, kind), body...)
	_, err := l.conn.Write(l.out)
	return err
}

// ErrNotYet means that Receive timed out, and may be called again.  Any other error breaks the line.
var ErrNotYet = errors.New("no answer yet")

// Receive returns the answer to the last request, if all of it has come by that time.  The body is
// valid until the next call.
func (l *Line) Receive(until time.Time) (kind byte, body []byte, err error) {
	if err := l.conn.SetReadDeadline(until); err != nil {
		return 0, nil, err
	}
	defer l.conn.SetReadDeadline(time.Time{}) // a leftover deadline would wake the process needlessly
	b, err := l.r.Peek(FrameHeaderBytes)
	if err == nil {
		n := binary.BigEndian.Uint32(b)
		if n < FrameHeaderBytes-4 || n > maxAnswer-4 {
			return 0, nil, fmt.Errorf("%w: answer of %d bytes", ErrProtocol, n)
		}
		b, err = l.r.Peek(4 + int(n))
	}
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return 0, nil, ErrNotYet
	case err != nil:
		return 0, nil, err
	}
	l.r.Discard(len(b))
	return b[FrameHeaderBytes-1], b[FrameHeaderBytes:], nil
}
