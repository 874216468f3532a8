//go:build unix

package quota

import (
	"os"
	"syscall"
)

// barrier lets a goroutine wait until the runtime has looked for what has arrived from the network.
// The goroutine sends itself a byte through a pipe, and waits for it in the same way as connections
// wait: the runtime finds it together with all that has arrived before.
type barrier struct {
	r, w *os.File
	raw  syscall.RawConn
	b    [1]byte
	sent bool
}

// newBarrier returns one that lets everybody pass at once if there is no pipe to be had.
func newBarrier() *barrier {
	r, w, err := os.Pipe()
	if err != nil {
		return new(barrier)
	}
	raw, err := r.SyscallConn()
	if err != nil {
		panic(err) // the file is open
	}
	return &barrier{r: r, w: w, raw: raw}
}

// pass waits.  One goroutine at a time does.
func (b *barrier) pass() {
	if b.raw != nil {
		b.sent = false
		b.raw.Read(b.step) // without an error while the pipe is open
	}
}

// step is called by the runtime, first to send the byte, and again when it has been found.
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
