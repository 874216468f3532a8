//go:build linux || darwin || freebsd || netbsd || openbsd || dragonfly

package wire

import (
	"net"
	"syscall"

	"github.com/pyro-cluster/pyro-cluster/internal/socket"
)

// MaxAsk is up to how many bytes a request is sent by an asker.
const MaxAsk = 32 << 10

// Asker sends a request and waits for what comes in answer, with three system calls: a look at
// whether the connection is still good, a write, and a read when something has come.  Reading
// first, as a connection's Read does, would be in vain.
//
// All of it happens in one Read of a raw connection.  That one forgets what the runtime knew of
// bytes that came before, and nothing came between then and the look, so that the wait cannot miss
// anything.
type Asker struct {
	conn syscall.RawConn
	step func(fd uintptr) bool // kept, so that it is not allocated anew

	out, in []byte
	looked  bool
	stale   bool // something came, or the end, before the request was sent
	sent    int  // of out
	got     int  // in in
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

// Ask sends out and reads into in.  It may do less than that, or nothing: the rest is for ordinary
// writes and reads, which also find out about errors.
func (a *Asker) Ask(out, in []byte) (sent, got int, stale bool) {
	a.out, a.in = out, in
	a.looked, a.stale, a.sent, a.got = false, false, 0, 0
	a.conn.Read(a.step)
	a.out, a.in = nil, nil
	return a.sent, a.got, a.stale
}

// next reports whether there is nothing to wait for.
func (a *Asker) next(fd uintptr) bool {
	if a.looked {
		n, err := syscall.Read(int(fd), a.in) // an ordinary system call, see package socket
		a.got = max(n, 0)
		return err != syscall.EAGAIN // other errors are found again by who reads on
	}
	a.looked = true
	if a.stale = !isQuiet(fd); a.stale {
		return true
	}
	n, err := socket.WriteNow(fd, a.out)
	a.sent = max(n, 0)
	return err != nil || n < len(a.out)
}

// QuietCheck returns a function that reports whether an idle connection is as it should be: open,
// and nothing to read.  It looks at the first byte without waiting and without taking it (one
// system call, under a microsecond), so that a connection that the server closed since its last
// call is replaced before anything is written to it: a failure then would leave the outcome of the
// call open.  It is nil for connections without a file descriptor.
func QuietCheck(nc net.Conn) func() bool {
	if t, ok := nc.(interface{ NetConn() net.Conn }); ok {
		nc = t.NetConn() // TLS: bytes at rest are an alert that announces the end, or nothing that is missed
	}
	sc, ok := nc.(syscall.Conn)
	if !ok {
		return nil
	}
	raw, err := sc.SyscallConn()
	if err != nil {
		return nil
	}
	var quiet bool
	peek := func(fd uintptr) { quiet = isQuiet(fd) }
	// Control, not Read: Read refuses once a deadline has passed.
	return func() bool { return raw.Control(peek) == nil && quiet }
}

func isQuiet(fd uintptr) bool {
	err := socket.PeekNow(fd)
	return err == syscall.EAGAIN || err == syscall.EWOULDBLOCK || err == syscall.EINTR
}
