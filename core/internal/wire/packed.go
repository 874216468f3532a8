package wire

import (
	"encoding/binary"

	"github.com/pyro-cluster/pyro-cluster/core/internal/msgpack"
)

// On a multiplexed connection, small calls that are written together share one "packed" message, and
// so do their results.  Separate messages would mostly repeat the same data, and encoding and
// parsing them takes longer than the calls.  Both ends agree on packing with flag 4 of annotation
// PCAB.
//
// A packed message is an INVOKE or a RESULT with FlagPacked.  The payload of a packed INVOKE is a
// sequence of calls:
//
//	 0       2       4       6       8
//	+-------+-------+-------+-------+-------------+-----------+
//	|  seq  | method| annot.| args  | annotations | arguments |
//	+-------+-------+-------+-------+-------------+-----------+
//
// "method" is an index into the sorted list of the object's methods.  The arguments are encoded as
// in an ordinary request: an array, and a dict of keyword arguments.  Sequence number 65,535 marks a
// oneway call.  The payload of a packed RESULT is a sequence of values:
//
//	 0       2       4
//	+-------+-------+-------+
//	|  seq  | length| value |
//	+-------+-------+-------+
//
// Everything else travels in ordinary messages between the packed ones: calls with a correlation id,
// large values, exceptions, and results with annotations.
const (
	FlagPacked = 0x80 // Pyro's own flags end at 0x40

	PackedCallBytes  = 8 // size of a call's header
	PackedValueBytes = 4 // size of a result's header
	PackedOneway     = 0xffff

	MaxPackedPart = 8 << 10       // larger annotations, arguments or values are not packed
	fullPacked    = 16 << 10      // a packed message of this size takes no further parts
	MaxPacked     = MaxReadBuffer // largest packed message; a peer with a lower limit does not pack
)

// The headers of packed messages, with the payload length left at zero.
const (
	PackedInvoke = HeaderTag + "\x01\xf6\x04\x04" + packedRest
	PackedResult = HeaderTag + "\x01\xf6\x05\x04" + packedRest
	packedRest   = "\x00\x80\x00\x00" + "\x00\x00\x00\x00\x00\x00\x00\x00" +
		"\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00" + "\x00\x00\x4d\xc5"
)

// Packer tracks the packed message at the end of a buffer.  The zero value means that there is
// none.
type Packer struct{ start, End int }

// Begin prepares b for another part, and returns where its packed message starts.  It appends
// header, unless the message at the end of b has room.
func (p *Packer) Begin(b []byte, header string) (_ []byte, start int) {
	if !p.hasRoom(b) {
		return append(b, header...), len(b)
	}
	return b, p.start
}

// hasRoom reports whether b ends with a packed message that takes another part.
func (p *Packer) hasRoom(b []byte) bool {
	return p.End == len(b) && p.End > 0 && p.End-p.start < fullPacked
}

// Seal writes the length of the packed message at the end of b, if there is one.
func (p *Packer) Seal(b []byte) {
	if p.End == len(b) && p.End > 0 {
		SealPacked(b[p.start:])
	}
}

// SealPacked writes the payload length into the header of the packed message b.
func SealPacked(b []byte) { binary.BigEndian.PutUint32(b[12:], uint32(len(b)-HeaderBytes)) }

// Call appends a call to the packed message at the end of b, or starts a new message.  It returns
// the size of the call, not counting the shared header.
func (p *Packer) Call(b []byte, seq uint16, method, n int, args, annotations []byte, timeout int64, id uint64) (_ []byte, size int) {
	head := len(b)
	size = PackedCallBytes + len(args) + 2
	if p.hasRoom(b) && id == 0 && timeout == 0 && len(annotations) == 0 && n < 16 && cap(b)-head >= size { // fast path
		b = b[:head+size]
		call := b[head:]
		binary.BigEndian.PutUint64(call, uint64(seq)<<48|uint64(method)<<32|uint64(len(args)+2))
		call[PackedCallBytes], call[size-1] = 0x90|byte(n), 0x80
		p.End = len(b)
		SealPacked(b[p.start:])
		copy(call[PackedCallBytes+1:], args)
		return b, size
	}
	b, start := p.Begin(b, PackedInvoke)
	head = len(b)
	b = AppendCall(b, seq, method, n, args, annotations, timeout, id)
	*p = Packer{start, len(b)}
	p.Seal(b)
	return b, len(b) - head
}

// Value writes the head of the result b[value:], for which the caller has left room, and makes it
// part of the packed message at start.  Seal writes the message's length.
func (p *Packer) Value(b []byte, seq uint16, start, value int) {
	binary.BigEndian.PutUint32(b[value-PackedValueBytes:], uint32(seq)<<16|uint32(len(b)-value))
	*p = Packer{start, len(b)}
}

// Alone returns the reply in b[start:] as a standalone message.
func (p *Packer) Alone(b []byte, start int) []byte {
	reply := b[start:]
	if len(reply) == 0 || p.End != len(b) {
		return reply
	}
	if p.start != start {
		reply = append([]byte(PackedResult), reply...)
	}
	SealPacked(reply)
	return reply
}

// AppendCall appends a call to the payload of a packed message. args are its n encoded arguments,
// and annotations are in wire format. timeout (PCDL, in milliseconds) and id (PCID) are added
// unless they are 0.
func AppendCall(b []byte, seq uint16, method, n int, args, annotations []byte, timeout int64, id uint64) []byte {
	first := uint64(seq)<<48 | uint64(method)<<32
	head := len(b)
	b = binary.BigEndian.AppendUint64(b, first)
	if id != 0 {
		b = AppendCallID(b, id)
	}
	b = append(b, annotations...)
	if timeout > 0 {
		b = AppendDeadline(b, timeout)
	}
	start := len(b)
	b = append(append(msgpack.AppendArrayHeader(b, n), args...), 0x80)
	binary.BigEndian.PutUint32(b[head+4:], uint32(start-head-PackedCallBytes)<<16|uint32(len(b)-start))
	return b
}

// CheckPacked returns an error if the payload of a packed message is too long.
func CheckPacked(payload []byte) error {
	if n := HeaderBytes + len(payload); n > MaxPacked {
		return Errorf("packed message of %d bytes, want at most %d", n, MaxPacked)
	}
	return nil
}

// CutCall parses the first call of b into m.  b is the unread payload of a packed message.
func CutCall(b []byte, m *Message) (method int, rest []byte, err error) {
	if len(b) < PackedCallBytes {
		return 0, nil, Errorf("packed message ends with %d bytes, want a call", len(b))
	}
	head := binary.BigEndian.Uint64(b)
	annotations, args := int(head>>16&0xffff), int(head&0xffff)
	size := PackedCallBytes + annotations + args
	if size > len(b) {
		return 0, nil, Errorf("packed call of %d bytes, but the message ends after %d", size, len(b))
	}
	m.Type, m.Serializer, m.Flags, m.Seq, m.Size = MsgInvoke, 4, 0, uint16(head>>48), size
	if m.Seq == PackedOneway {
		m.Seq, m.Flags = 0, FlagOneway
	}
	m.Annotations = b[PackedCallBytes : PackedCallBytes+annotations : PackedCallBytes+annotations]
	m.Payload = b[PackedCallBytes+annotations : size : size]
	if annotations > 0 && !IsDeadlineAlone(m.Annotations) {
		err = CheckAnnotations(m.Annotations)
	}
	return int(head >> 32 & 0xffff), b[size:], err
}

// CutValue returns the first result of b, which is the payload of a packed message or the rest of
// it.
func CutValue(b []byte) (seq uint16, value, rest []byte, err error) {
	if len(b) < PackedValueBytes {
		return 0, nil, nil, Errorf("packed message ends with %d bytes, want a result", len(b))
	}
	head := binary.BigEndian.Uint32(b)
	size := PackedValueBytes + int(head&0xffff)
	if size > len(b) {
		return 0, nil, nil, Errorf("packed result of %d bytes, but the message ends after %d", size, len(b))
	}
	return uint16(head >> 16), b[PackedValueBytes:size], b[size:], nil
}

// Last returns the encoded result in b[start:], if it is part of a packed message.
func (p *Packer) Last(b []byte, start int) (value []byte, ok bool) {
	if p.End != len(b) || len(b) == start {
		return nil, false
	}
	if p.start == start {
		start += HeaderBytes
	}
	return b[start+PackedValueBytes:], true
}

// ResultHeader returns the header that makes an n-byte value from a packed message a RESULT of its
// own.
func ResultHeader(n int) (h [HeaderBytes]byte) {
	copy(h[:], PackedResult)
	h[9] = 0 // the flags
	binary.BigEndian.PutUint32(h[12:], uint32(n))
	return h
}

// CallIDBytes is the size of annotation PCID.
const CallIDBytes = 16

// AppendCallID appends annotation PCID.
func AppendCallID(b []byte, id uint64) []byte {
	b = append(b, AnnotationCallID...)
	b = append(b, 0, 0, 0, 8)
	return binary.BigEndian.AppendUint64(b, id)
}

// CutCallID returns the call id from annotation PCID, or 0 if there is none.  If PCID is the first
// annotation, it is removed from rest.
func CutCallID(annotations []byte) (id uint64, rest []byte) {
	if len(annotations) >= CallIDBytes && string(annotations[:8]) == AnnotationCallID+"\x00\x00\x00\x08" {
		return binary.BigEndian.Uint64(annotations[8:]), annotations[CallIDBytes:]
	}
	if data, ok := (Message{Annotations: annotations}).Annotation(AnnotationCallID); ok && len(data) == 8 {
		return binary.BigEndian.Uint64(data), annotations
	}
	return 0, annotations
}

// AppendDeadline appends annotation PCDL.
func AppendDeadline(b []byte, milliseconds int64) []byte {
	b = append(b, AnnotationDeadline...)
	b = append(b, 0, 0, 0, 4)
	return binary.BigEndian.AppendUint32(b, uint32(min(max(milliseconds, 1), 1<<32-1)))
}
