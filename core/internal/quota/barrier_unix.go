//go:build unix

package quota

import (
	"os"
	"syscall"
)

// barrier blocks a goroutine until the runtime's network poller has run.  The goroutine sends
// itself a byte through a pipe and waits for it as connections wait, so the poller finds it
// together with everything that arrived earlier.
type barrier struct {
	r, w *os.File
	raw  syscall.RawConn
	b    [1]byte
	sent bool
}

// newBarrier returns a barrier, which never blocks if no pipe is available.
func newBarrier() *barrier {
	r, w, err := os.Pipe()
	if err != nil {
		return new(barrier)
	}
	raw, err := r.SyscallConn()
	if err != nil {
		panic(err) // cannot happen: the file is open
	}
	return &barrier{r: r, w: w, raw: raw}
}

// pass waits for the poller.  Only one goroutine at a time may call it.
func (b *barrier) pass() {
	if b.raw != nil {
		b.sent = false
		b.raw.Read(b.step) // cannot fail while the pipe is open
	}
}

// step is the callback of RawConn.Read.  Its first call sends the byte, and its second call, after
// the poller has run, reads it.
func (b *barrier) step(fd uintptr) (done bool) {
	if !b.sent {
		_, err := b.w.Write(b.b[:])
		b.sent = true
		return err != nil
	}
	syscall.Read(int(fd), b.b[:])
	return true
}

func (b *barrier) close() {
	if b.raw != nil {
		b.r.Close()
		b.w.Close()
	}
}
