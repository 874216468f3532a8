package wire

import (
	"io"
	"net"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/socket"
)

const (
	MinReadBuffer = 512      // buffer size of a connection with little traffic
	MaxReadBuffer = 64 << 10 // size from which a busy connection's buffer stops growing
	calmReads     = 64       // consecutive small reads after which the buffer shrinks
)

// Buffer is a bufio.Reader whose buffer is large while a connection is busy and small when it is
// not: a server has thousands of connections of which most are idle.
type Buffer struct {
	src  io.Reader
	fast *socket.Reader // replaces src after UseSocket
	b    []byte
	r, w int // b[r:w] was read ahead
	calm int // consecutive reads that would fit into MinReadBuffer

	PollTime time.Duration // see DaemonOptions.PollTime
	pace     pace
	poller   *poller // nil until polling is first allowed

	// Turn, if not nil, is called with Calls after each read, and blocks until the connection may
	// process the bytes.  The server counts its calls in Calls, which Turn's caller resets.
	Turn  func(calls int)
	Calls int
}

// NewBuffer returns an empty buffer for what is read from src.
func NewBuffer(src io.Reader) *Buffer {
	return &Buffer{src: src, b: make([]byte, MinReadBuffer)}
}

// Buffered is how many bytes can be read without waiting.
func (rb *Buffer) Buffered() int { return rb.w - rb.r }

// Peek returns the next n bytes, at most MaxReadBuffer, without taking them.  They are valid until
// the next Peek or Read.  If there are fewer, the error says why.
func (rb *Buffer) Peek(n int) ([]byte, error) {
	for rb.w-rb.r < n {
		if err := rb.Fill(n); err != nil {
			return rb.b[rb.r:rb.w], err
		}
	}
	return rb.b[rb.r : rb.r+n], nil
}

// Discard takes n bytes that were peeked at.
func (rb *Buffer) Discard(n int) { rb.r += n }

// Read implements io.Reader.
func (rb *Buffer) Read(p []byte) (int, error) {
	if rb.r == rb.w && len(p) >= len(rb.b) {
		return rb.read(p)
	}
	if rb.r == rb.w {
		if err := rb.Fill(1); err != nil {
			return 0, err
		}
	}
	n := copy(p, rb.b[rb.r:rb.w])
	rb.r += n
	return n, nil
}

// Fill reads once, into a buffer with room for n bytes.
func (rb *Buffer) Fill(n int) error {
	rb.makeRoom(n)
	for range 100 {
		read, err := rb.read(rb.b[rb.w:])
		rb.w += read
		switch {
		case read > 0:
			rb.adapt()
			rb.takeTurn()
			return nil
		case err != nil:
			return err
		}
	}
	return io.ErrNoProgress
}

// read waits until src has something.
func (rb *Buffer) read(p []byte) (int, error) {
	rb.EndPolling()
	if rb.fast != nil {
		return rb.fast.Read(p)
	}
	return rb.src.Read(p)
}

// UseSocket has the buffer read with a [socket.Reader], if its source is a connection.
func (rb *Buffer) UseSocket() {
	if nc, ok := rb.src.(net.Conn); ok {
		rb.fast = socket.NewReader(nc)
	}
}

// Room returns free space to read into.  Report the bytes read with Add.
func (rb *Buffer) Room() []byte {
	rb.makeRoom(HeaderBytes)
	return rb.b[rb.w:]
}

func (rb *Buffer) Add(n int) {
	if n > 0 {
		rb.w += n
		rb.adapt()
		rb.takeTurn()
	}
}

func (rb *Buffer) takeTurn() {
	if rb.Turn != nil {
		rb.Turn(rb.Calls)
		rb.Calls = 0
	}
}

func (rb *Buffer) makeRoom(n int) {
	size := len(rb.b)
	for size < n {
		size *= 4
	}
	switch {
	case size > len(rb.b):
		rb.resize(size)
	case rb.calm >= calmReads && size > MinReadBuffer && rb.Buffered() == 0 && n <= MinReadBuffer:
		rb.resize(MinReadBuffer)
	case rb.r > 0:
		rb.w = copy(rb.b, rb.b[rb.r:rb.w])
		rb.r = 0
	}
}

func (rb *Buffer) resize(size int) {
	b := make([]byte, size)
	rb.w = copy(b, rb.b[rb.r:rb.w])
	rb.b, rb.r, rb.calm = b, 0, 0
}

// adapt grows the buffer after a read that filled it, and counts small reads.
func (rb *Buffer) adapt() {
	switch {
	case rb.w == len(rb.b) && len(rb.b) < MaxReadBuffer:
		rb.resize(4 * len(rb.b)) // more data is probably waiting
	case rb.Buffered() > MinReadBuffer:
		rb.calm = 0
	default:
		rb.calm++
	}
}

// Split returns a new Buffer with a copy of the unread bytes.  Slices of the old one stay valid.
func (rb *Buffer) Split() *Buffer {
	next := &Buffer{src: rb.src, fast: rb.fast, b: make([]byte, len(rb.b)), PollTime: rb.PollTime, pace: rb.pace, poller: rb.poller, Turn: rb.Turn, Calls: rb.Calls}
	next.w = copy(next.b, rb.b[rb.r:rb.w])
	return next
}
