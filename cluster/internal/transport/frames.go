package transport

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/chanlock"
)

// Requests between nodes and their responses are frames, big endian:
//
//	4 bytes  length of the rest
//	8 bytes  number of the request, which its response repeats
//	1 byte   kind of a request, or code of a response
//	         body

const (
	FrameHeaderBytes = 4 + 8 + 1
	MaxFrameBytes    = 1<<20 + 132<<10 // excludes the length field; fits the largest command and its overhead
)

// ErrProtocol means that the peer is no node, or runs an incompatible version.
var ErrProtocol = errors.New("not the node protocol")

// frame is a request or an answer.
type frame struct {
	Number uint64
	Kind   byte
	Body   []byte
}

// readFrame reads a frame.
func readFrame(r *bufio.Reader) (frame, error) {
	var h [FrameHeaderBytes]byte
	if _, err := io.ReadFull(r, h[:]); err != nil {
		return frame{}, err
	}
	n := binary.BigEndian.Uint32(h[:])
	if n < FrameHeaderBytes-4 || n > MaxFrameBytes {
		return frame{}, fmt.Errorf("%w: frame of %d bytes, want %d to %d",
			ErrProtocol, n, FrameHeaderBytes-4, MaxFrameBytes)
	}
	f := frame{Number: binary.BigEndian.Uint64(h[4:]), Kind: h[12], Body: make([]byte, n-(FrameHeaderBytes-4))}
	_, err := io.ReadFull(r, f.Body)
	return f, err
}

// appendHeader appends the header of a frame whose body has n bytes.
func appendHeader(b []byte, n int, number uint64, kind byte) []byte {
	b = binary.BigEndian.AppendUint32(b, uint32(FrameHeaderBytes-4+n))
	return append(binary.BigEndian.AppendUint64(b, number), kind)
}

// frameWriter writes the frames of several goroutines.
type frameWriter struct {
	Conn    net.Conn
	Timeout time.Duration

	mu  chanlock.Mutex // guards what follows and the writing
	buf []byte
}

// Write sends one frame.  After an error some of its bytes may have reached the other side.
func (w *frameWriter) Write(number uint64, kind byte, parts ...[]byte) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	n := 0
	for _, p := range parts {
		n += len(p)
	}
	if FrameHeaderBytes-4+n > MaxFrameBytes {
		return fmt.Errorf("cluster: message of %d bytes: want at most %d", n, MaxFrameBytes)
	}
	b := appendHeader(w.buf[:0], n, number, kind)
	for _, p := range parts {
		b = append(b, p...)
	}
	w.buf = b
	if cap(b) > 64<<10 {
		w.buf = nil
	}
	if err := w.Conn.SetWriteDeadline(time.Now().Add(w.Timeout)); err != nil {
		return err
	}
	_, err := w.Conn.Write(b)
	return err
}
