//go:build linux || darwin || freebsd || netbsd || openbsd || dragonfly

package wire

import (
	"net"
	"syscall"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/socket"
)

// MaxAsk is the size of the largest request that an [Asker] sends.
const MaxAsk = 32 << 10

// Asker does one request and reply with three system calls: a peek that checks whether the
// connection is stale, a write, and a read once bytes have arrived.  It saves the read that
// net.Conn would try first, which cannot succeed yet.
//
// All three happen within one Read of the raw connection.  That resets the runtime's readiness
// state, and the peek shows that nothing has arrived since, so the wait cannot miss a wake-up.
type Asker struct {
	conn syscall.RawConn
	step func(fd uintptr) bool // the method value next, allocated once

	out, in []byte
	looked  bool
	stale   bool // bytes or EOF arrived before the request was sent
	sent    int  // bytes written
	got     int  // bytes read
}

// NewAsker returns nil for connections without a file descriptor, and those with TLS.
func NewAsker(nc net.Conn) *Asker {
	conn := socket.Raw(nc)
	if conn == nil {
		return nil
	}
	a := &Asker{conn: conn}
	a.step = a.next
	return a
}

// Ask writes out, and reads the start of the reply into in.  It may stop at any point.  The caller
// finishes with ordinary writes and reads, which also report any error.
func (a *Asker) Ask(out, in []byte) (sent, got int, stale bool) {
	a.out, a.in = out, in
	a.looked, a.stale, a.sent, a.got = false, false, 0, 0
	a.conn.Read(a.step)
	a.out, a.in = nil, nil
	return a.sent, a.got, a.stale
}

// next is the callback of RawConn.Read.  Its first call peeks and writes, and later calls read.  It
// returns false to wait until the socket is readable.
func (a *Asker) next(fd uintptr) bool {
	if a.looked {
		n, err := syscall.Read(int(fd), a.in) // an ordinary system call, see package socket
		a.got = max(n, 0)
		return err != syscall.EAGAIN // the next ordinary read reports other errors
	}
	a.looked = true
	a.stale = !isQuiet(fd)
	if a.stale {
		return true
	}
	n, err := socket.WriteNow(fd, a.out)
	a.sent = max(n, 0)
	return err != nil || n < len(a.out)
}

func isQuiet(fd uintptr) bool {
	err := socket.PeekNow(fd)
	return err == syscall.EAGAIN || err == syscall.EWOULDBLOCK || err == syscall.EINTR
}
