package link

import (
	"encoding/binary"
	"strings"
)

// The relevant parts of the message header of protocol 502; see core/internal/wire/frame.go.  Older
// protocols have the same tag but other headers, and are not split into messages.
const (
	headerBytes  = 40
	headerPrefix = "PYRO\x01\xf6" // tag and version
	headerMagic  = 0x4dc5         // last two bytes of the header
)

// The header of a TLS record (RFC 8446, section 5.1): type, version (two bytes, the first of which
// is 3), length of what follows.
const (
	recordHeaderBytes = 5
	recordFirst       = 20 // the lowest type: change_cipher_spec
	recordData        = 23 // application_data, which with TLS 1.3 also hides most of the handshake
	recordVersion     = 3
	recordMaxBytes    = 1<<14 + 2048 // largest payload in any TLS version
)

// isRecord reports whether a frame that begins with the byte first is a TLS record rather than a
// message.
func isRecord(first byte) bool { return first >= recordFirst && first <= recordData }

// headerSize returns the size of the header of a frame that begins with the byte first.
func headerSize(first byte) int {
	if isRecord(first) {
		return recordHeaderBytes
	}
	return headerBytes
}

// frameSize returns the size of the frame that b begins with: a message of protocol 502, or a TLS
// record.  The size is 0 if b is too short to tell.  ok is false if b begins with neither.
func frameSize(b []byte) (size int64, ok bool) {
	if len(b) > 0 && isRecord(b[0]) {
		return recordSize(b)
	}
	return messageSize(b)
}

// recordSize is frameSize for a TLS record.
func recordSize(b []byte) (size int64, ok bool) {
	if len(b) > 1 && b[1] != recordVersion {
		return 0, false
	}
	if len(b) < recordHeaderBytes {
		return 0, true
	}
	n := binary.BigEndian.Uint16(b[3:])
	return recordHeaderBytes + int64(n), n <= recordMaxBytes
}

// messageSize is frameSize for a message of protocol 502.
func messageSize(b []byte) (size int64, ok bool) {
	n := min(len(b), len(headerPrefix))
	if !strings.HasPrefix(headerPrefix, string(b[:n])) {
		return 0, false
	}
	if len(b) < headerBytes {
		return 0, true
	}
	if binary.BigEndian.Uint16(b[headerBytes-2:]) != headerMagic {
		return 0, false
	}
	payload, annotations := binary.BigEndian.Uint32(b[12:]), binary.BigEndian.Uint32(b[16:])
	return headerBytes + int64(payload) + int64(annotations), true
}

// frames tracks the frame boundaries in a stream of bytes.  The zero value is at the start.
type frames struct {
	head   [headerBytes]byte
	have   int   // bytes collected in head
	left   int64 // remaining bytes of the frame's body
	opaque bool  // true once the stream turns out to have no known framing
}

// atStart reports whether the next byte is the first one of a frame.
func (f *frames) atStart() bool { return !f.opaque && f.have == 0 && f.left == 0 }

// span returns how many bytes of b belong to the current header or body.  b must not be empty.
func (f *frames) span(b []byte) int {
	switch {
	case f.opaque:
		return len(b)
	case f.left > 0:
		return int(min(f.left, int64(len(b))))
	}
	first := b[0]
	if f.have > 0 {
		first = f.head[0]
	}
	return min(headerSize(first)-f.have, len(b))
}

// advance notes that b has passed.
func (f *frames) advance(b []byte) {
	for len(b) > 0 && !f.opaque {
		n := f.span(b)
		if f.left > 0 {
			f.left -= int64(n)
		} else {
			f.header(b[:n])
		}
		b = b[n:]
	}
}

// header notes bytes of a header.
func (f *frames) header(b []byte) {
	f.have += copy(f.head[f.have:], b)
	size, ok := frameSize(f.head[:f.have])
	if !ok {
		f.opaque = true
		return
	}
	if size > 0 {
		f.have, f.left = 0, size-int64(f.have)
	}
}
