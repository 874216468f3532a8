//go:build linux || darwin || freebsd || netbsd || openbsd || dragonfly

package socket

import (
	"net"
	"os"
	"syscall"
)

// Writer writes to a connection with raw system calls.  One goroutine at a time may use it.
type Writer struct {
	raw  syscall.RawConn
	step func(fd uintptr) bool // stored to avoid allocating a closure per write
	out  []byte
	sent int
}

// NewWriter takes any connection.
func NewWriter(nc net.Conn) *Writer {
	w := &Writer{raw: Raw(nc)}
	w.step = func(fd uintptr) (done bool) {
		w.sent, _ = WriteNow(fd, w.out)
		return true
	}
	return w
}

// Push writes as much of b as the socket accepts without blocking, and returns the number of bytes:
// none if the connection has TLS or no file descriptor.  The caller passes the rest to the
// connection's Write, which also reports errors.
func (w *Writer) Push(b []byte) int {
	if w.raw == nil {
		return 0
	}
	w.out, w.sent = b[:min(len(b), maxUnseen)], 0
	w.raw.Write(w.step)
	w.out = nil
	return max(w.sent, 0)
}

// Reader reads from a connection.  One goroutine at a time may use it.
type Reader struct {
	conn net.Conn
	raw  syscall.RawConn
	step func(fd uintptr) bool // stored to avoid allocating a closure per read

	send func() // ReadAfter's argument; nil once it has been called
	in   []byte
	got  int
	err  error
}

// NewReader accepts any connection.  Its reads are raw system calls while the process is busy with
// sockets, or [Timed].
func NewReader(nc net.Conn) *Reader {
	r := &Reader{conn: nc, raw: Raw(nc)}
	r.step = r.next
	return r
}

// Read does what the connection's Read does.
func (r *Reader) Read(b []byte) (int, error) { return r.ReadAfter(nil, b) }

// ReadAfter calls send, which writes a request, waits until the socket becomes readable, and reads
// into b.  Unlike Read, it does not try to read before it waits.  So bytes that arrived earlier,
// and even EOF, may go unnoticed until more arrives.
//
// send is always called, unless it is nil.  It must neither wait for the peer nor close the
// connection, since Close waits for reads.
func (r *Reader) ReadAfter(send func(), b []byte) (int, error) {
	r.send, r.got, r.err = send, 0, nil
	if r.raw != nil && len(b) > 0 && len(b) <= maxUnseen {
		// A RawConn.Read begins by clearing the socket's readiness.  So send must run inside of it,
		// or a fast reply could be missed.
		r.in = b
		r.raw.Read(r.step)
		r.in = nil
	}
	r.sendOnce()
	switch {
	case r.got > 0:
		return r.got, nil
	case r.err != nil: // the system reports a socket error only once
		return 0, &net.OpError{
			Op: "read", Net: r.conn.LocalAddr().Network(), Source: r.conn.LocalAddr(), Addr: r.conn.RemoteAddr(),
			Err: os.NewSyscallError("read", r.err),
		}
	}
	return r.conn.Read(b) // reports EOF, an expired deadline or a closed connection
}

// sendOnce calls r.send if it is still pending, and reports whether it did.
func (r *Reader) sendOnce() bool {
	send := r.send
	r.send = nil
	if send != nil {
		send()
	}
	return send != nil
}

// next is the callback for RawConn.Read.  It sends the pending request if there is one, and
// otherwise reads.  It returns false to wait until the socket is readable.
func (r *Reader) next(fd uintptr) bool {
	if r.sendOnce() {
		return false
	}
	var err error
	if process.read() {
		r.got, err = ReadNow(fd, r.in)
	} else {
		r.got, err = syscall.Read(int(fd), r.in)
	}
	if err != syscall.EAGAIN && err != syscall.EINTR {
		r.err = err
	}
	return err != syscall.EAGAIN
}
