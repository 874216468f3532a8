package wire

import (
	"bytes"
	"compress/zlib"
	"encoding/binary"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/core/internal/limits"
)

// Pyro5's choices (Pyro5 protocol.py, SendingMessage): the size above which payloads are
// compressed, and a level that is fast.
const (
	compressBytes = 100
	compressLevel = 4
)

// compressor is a zlib writer and its output buffer.
type compressor struct {
	out bytes.Buffer
	z   *zlib.Writer
}

var compressors = sync.Pool{New: func() any {
	c := new(compressor)
	c.z, _ = zlib.NewWriterLevel(&c.out, compressLevel) // only a wrong level is an error
	return c
}}

// CompressMessage compresses the payload of the finished message in b[start:], if that makes it
// shorter.
func CompressMessage(b []byte, start int) []byte {
	head := b[start:]
	body := start + HeaderBytes + int(binary.BigEndian.Uint32(head[16:]))
	payload := b[body:]
	if len(payload) <= compressBytes {
		return b
	}
	c := compressors.Get().(*compressor)
	defer compressors.Put(c)
	c.out.Reset()
	if c.out.Cap() > limits.PooledBytes {
		c.out = bytes.Buffer{}
	}
	c.z.Reset(&c.out)
	if _, err := c.z.Write(payload); err != nil || c.z.Close() != nil || c.out.Len() >= len(payload) {
		return b
	}
	binary.BigEndian.PutUint16(head[8:], binary.BigEndian.Uint16(head[8:])|FlagCompressed)
	binary.BigEndian.PutUint32(head[12:], uint32(c.out.Len()))
	return append(b[:body], c.out.Bytes()...)
}
