//go:build !(linux || darwin || freebsd || netbsd || openbsd || dragonfly)

package socket

import "net"

// Writer writes nothing on this system.
type Writer struct{}

func NewWriter(net.Conn) *Writer { return &Writer{} }

func (*Writer) Push([]byte) int { return 0 }

// Reader delegates to its connection on this system.
type Reader struct {
	conn net.Conn
}

func NewReader(nc net.Conn) *Reader { return &Reader{conn: nc} }

func (r *Reader) Read(b []byte) (int, error) { return r.conn.Read(b) }

func (r *Reader) ReadAfter(send func(), b []byte) (int, error) {
	if send != nil {
		send()
	}
	return r.conn.Read(b)
}
