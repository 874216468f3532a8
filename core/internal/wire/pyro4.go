package wire

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha1"
	"encoding/binary"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core/internal/bufpool"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// A message of protocol 48 (Pyro4 message.py) has the same parts as one of protocol 502, in a
// different layout.  All integers are big-endian.
//
//	 0               4       6       8      10      12              16      18      20      22      24
//	+---------------+-------+-------+-------+-------+---------------+-------+-------+-------+-------+
//	| 'P' 'Y' 'R' 'O'|   48  | type  | flags |  seq  | payload len   |  ser  | ann.  |   0   |  sum  |
//	|               |       |       |       |       | (signed)      |       | len   |       |       |
//	+---------------+-------+-------+-------+-------+---------------+-------+-------+-------+-------+
//
// The sum is that of version, type, flags, seq, payload length, serializer and annotations length,
// and 0x34e9.  An annotation is
//
//	+---------------+-------+------------------+
//	| id, 4 ASCII   | length| data             |
//	+---------------+-------+------------------+
//
// The correlation id is annotation CORR.  Programs that share a key add annotation HMAC.  It is the
// HMAC-SHA1 of the payload as sent, followed by the data of the other annotations, sorted by id.
//
// This file translates all messages from and to protocol 502, so that the rest of the package deals
// with only one protocol.
const (
	header48Bytes   = 24
	Version48       = 48
	checksum48      = 0x34e9
	max48Annotation = 1<<16 - 1 // limit in bytes for one annotation, and for all together

	annotationCorrelation = "CORR"
	annotationHMAC        = "HMAC"
)

// The flags that protocol 48 assigns differently from protocol 502.
const (
	flag48Meta           = 0x10 // CONNECT asks for metadata, or CONNECTOK contains it
	flag48ItemStream     = 0x20
	flag48KeepSerialized = 0x40

	flags48Common = FlagException | FlagCompressed | FlagOneway | FlagBatch
)

// ErrVersion48 and ErrVersion502 report a message in that protocol when the other was expected.
var (
	ErrVersion48  = &Error{python.ProtocolError, "invalid protocol version: 48"}
	ErrVersion502 = &Error{python.ProtocolError, "invalid protocol version: 502"}
)

// Pyro4 is the extra state of a connection that speaks protocol 48.
type Pyro4 struct {
	Key         []byte // HMAC key; nil means no signatures
	Meta        bool   // CONNECT asked for metadata
	annotations []byte // annotations of the last message read, in the format of protocol 502
	head        []byte // reused buffer for the header and annotations of outgoing messages
}

// chunk48 is an annotation.
type chunk48 struct {
	id, data []byte
}

// IsVersion48 reports whether a message begins as one of protocol 48.
func IsVersion48(prefix []byte) bool {
	return string(prefix[:4]) == HeaderTag && binary.BigEndian.Uint16(prefix[4:]) == Version48
}

// readHeader48 reads a header of protocol 48.  It checks the prefix first, because a server that
// lacks this protocol may answer in protocol 502.
func (w *Conn) readHeader48() (Header, error) {
	if w.In.Buffered() < header48Bytes {
		if err := w.boundStep(); err != nil {
			return Header{}, err
		}
	}
	prefix, err := w.In.Peek(PrefixBytes)
	if err != nil {
		return Header{}, err
	}
	if err := checkPrefix48(prefix); err != nil {
		return Header{}, err
	}
	b, err := w.In.Peek(header48Bytes)
	if err != nil {
		return Header{}, err
	}
	h, err := w.Pyro4.parseHeader(b, w.Limit)
	if err == nil || IsTooLarge(err) {
		w.In.Discard(header48Bytes)
	}
	return h, unread(h, h.BodyLen(), err)
}

// hasRequest48 is HasRequest for protocol 48.
func (w *Conn) hasRequest48() bool {
	if w.In.Buffered() < header48Bytes {
		return false
	}
	b, err := w.In.Peek(header48Bytes)
	if err != nil {
		return false
	}
	h, err := w.Pyro4.parseHeader(b, w.Limit)
	return err == nil && h.BodyLen() <= int64(w.In.Buffered()-header48Bytes)
}

// checkPrefix48 is checkPrefix for protocol 48.
func checkPrefix48(b []byte) error {
	switch err := checkPrefix(b); {
	case err == nil:
		return ErrVersion502
	case err == ErrVersion48:
		return nil
	default:
		return err
	}
}

// parseHeader parses the first 24 bytes of a message and checks the sizes in it.  It translates the
// flags and the serializer to protocol 502, but AnnotationsLen remains the length in protocol 48.
func (p *Pyro4) parseHeader(b []byte, limit int) (Header, error) {
	if err := checkPrefix48(b); err != nil {
		return Header{}, err
	}
	typ, flags := binary.BigEndian.Uint16(b[6:]), binary.BigEndian.Uint16(b[8:])
	serializer := binary.BigEndian.Uint16(b[16:])
	if binary.BigEndian.Uint16(b[22:]) != sum48(b) {
		return Header{}, Errorf("header checksum mismatch")
	}
	h := Header{
		Type:           uint8(typ),
		Seq:            binary.BigEndian.Uint16(b[10:]),
		payloadLen:     binary.BigEndian.Uint32(b[12:]),
		AnnotationsLen: uint32(binary.BigEndian.Uint16(b[18:])),
		Flags:          flagsFrom48(flags),
	}
	var known bool
	h.Serializer, known = serializerFrom48(serializer)
	switch {
	case typ > 0xff:
		return Header{}, Errorf("invalid msg type %d received", typ)
	case !known:
		return Header{}, Errorf("invalid serializer %d", serializer)
	case int32(h.payloadLen) < 0:
		return Header{}, Errorf("invalid message size (outside range 0..2Gb)")
	case h.BodyLen() > int64(limit):
		return h, TooLarge(h.BodyLen(), limit)
	}
	if typ == MsgConnect || typ == MsgConnectOK {
		p.Meta = flags&flag48Meta != 0
	}
	return h, nil
}

// sum48 is the checksum of a header.
func sum48(b []byte) uint16 {
	sum := uint16(checksum48)
	for _, at := range []int{4, 6, 8, 10, 14, 16, 18} { // 14 is the lower half of the payload length: the sum has only 16 bits
		sum += binary.BigEndian.Uint16(b[at:])
	}
	return sum
}

func flagsFrom48(flags uint16) uint16 {
	f := flags & flags48Common
	if flags&flag48ItemStream != 0 {
		f |= FlagItemStream
	}
	if flags&flag48KeepSerialized != 0 {
		f |= FlagKeepSerialized
	}
	return f
}

func flagsTo48(flags uint16) uint16 {
	f := flags & flags48Common
	if flags&FlagItemStream != 0 {
		f |= flag48ItemStream
	}
	if flags&FlagKeepSerialized != 0 {
		f |= flag48KeepSerialized
	}
	return f
}

// parseBody verifies the HMAC, and returns the message of a header and its body.  The message
// refers to body, and is valid until the next one is parsed.
func (p *Pyro4) parseBody(h Header, body []byte, limit int) (Message, error) {
	if int64(len(body)) != h.BodyLen() {
		return Message{}, Errorf("payload length doesn't match message header")
	}
	payload := body[h.AnnotationsLen:]
	chunks, err := parseChunks48(body[:h.AnnotationsLen])
	if err != nil {
		return Message{}, err
	}
	if err := p.verify(chunks, payload); err != nil {
		return Message{}, err
	}
	p.annotations = p.annotations[:0]
	for _, c := range chunks {
		switch string(c.id) {
		case annotationHMAC:
		case annotationCorrelation:
			if len(c.data) != len(h.CorrelationID) {
				return Message{}, Errorf("correlation id has %d bytes, want %d", len(c.data), len(h.CorrelationID))
			}
			h.CorrelationID = [16]byte(c.data)
			h.Flags |= FlagCorrelationID
		default:
			p.annotations = append(p.annotations, c.id...)
			p.annotations = binary.BigEndian.AppendUint32(p.annotations, uint32(len(c.data)))
			p.annotations = append(p.annotations, c.data...)
		}
	}
	h.AnnotationsLen = uint32(len(p.annotations))
	m := Message{Header: h, Annotations: p.annotations, Payload: payload}
	if h.Flags&FlagCompressed != 0 {
		if m.Payload, err = inflate(payload, max(0, limit-len(m.Annotations))); err != nil {
			return Message{}, err
		}
		m.Flags &^= FlagCompressed
	}
	return m, nil
}

// parseChunks48 returns the annotations sorted by id.  If an id repeats, the last one wins.
func parseChunks48(b []byte) ([]chunk48, error) {
	var chunks []chunk48
	for len(b) > 0 {
		if len(b) < 6 || len(b)-6 < int(binary.BigEndian.Uint16(b[4:])) {
			return nil, Errorf("annotation chunk length exceeds remaining data")
		}
		n := 6 + int(binary.BigEndian.Uint16(b[4:]))
		if !IsASCII(b[:4]) {
			return nil, Errorf("annotation id %q is not ascii", b[:4])
		}
		chunks = append(chunks, chunk48{b[:4], b[6:n]})
		b = b[n:]
	}
	return sortChunks48(chunks), nil
}

func sortChunks48(chunks []chunk48) []chunk48 {
	if len(chunks) < 2 {
		return chunks
	}
	slices.Reverse(chunks)
	slices.SortStableFunc(chunks, func(a, b chunk48) int { return bytes.Compare(a.id, b.id) })
	return slices.CompactFunc(chunks, func(a, b chunk48) bool { return bytes.Equal(a.id, b.id) })
}

// verify checks the message's HMAC.  It also fails if there is a key but no HMAC, or an HMAC but no
// key (Pyro4 message.py, Message.recv).
func (p *Pyro4) verify(chunks []chunk48, payload []byte) error {
	i := slices.IndexFunc(chunks, func(c chunk48) bool { return string(c.id) == annotationHMAC })
	switch {
	case i < 0 && len(p.Key) == 0:
		return nil
	case i < 0 || len(p.Key) == 0:
		return &Error{python.SecurityError, "hmac key config not symmetric"}
	case !hmac.Equal(chunks[i].data, p.sign(chunks, payload)):
		return &Error{python.SecurityError, "message hmac mismatch"}
	}
	return nil
}

// sign returns the data of annotation HMAC of a message with these annotations, which are sorted.
func (p *Pyro4) sign(chunks []chunk48, payload []byte) []byte {
	mac := hmac.New(sha1.New, p.Key)
	mac.Write(payload)
	for _, c := range chunks {
		if string(c.id) != annotationHMAC {
			mac.Write(c.data)
		}
	}
	return mac.Sum(nil)
}

// Translate converts the finished message in b[start:] from protocol 502 to protocol 48.  After an
// error, b is unchanged.
func (p *Pyro4) Translate(b []byte, start int) ([]byte, error) {
	m := b[start:]
	typ, flags := m[6], binary.BigEndian.Uint16(m[8:])
	body := HeaderBytes + int(binary.BigEndian.Uint32(m[16:]))
	payload := m[body:]
	chunks, err := p.chunks(m[HeaderBytes:body], m[20:36], flags&FlagCorrelationID != 0, payload)
	if err != nil {
		return b, err
	}
	head := append(p.head[:0], HeaderTag...)
	head = binary.BigEndian.AppendUint16(head, Version48)
	head = binary.BigEndian.AppendUint16(head, uint16(typ))
	flags = flagsTo48(flags)
	if p.Meta && (typ == MsgConnect || typ == MsgConnectOK) {
		flags |= flag48Meta
	}
	head = binary.BigEndian.AppendUint16(head, flags)
	head = append(head, m[10:12]...)
	head = binary.BigEndian.AppendUint32(head, uint32(len(payload)))
	head = binary.BigEndian.AppendUint16(head, serializerTo48(m[7]))
	head = append(head, make([]byte, header48Bytes-len(head))...)
	for _, c := range chunks {
		head = append(head, c.id...)
		head = binary.BigEndian.AppendUint16(head, uint16(len(c.data)))
		head = append(head, c.data...)
	}
	n := len(head) - header48Bytes
	if n > max48Annotation {
		return b, Errorf("annotations of %d bytes, want at most %d with protocol 48", n, max48Annotation)
	}
	binary.BigEndian.PutUint16(head[18:], uint16(n))
	binary.BigEndian.PutUint16(head[22:], sum48(head))
	b = slices.Replace(b, start, start+body, head...)
	p.head = bufpool.KeepLarge(head)
	return b, nil
}

// chunks converts annotations from protocol 502 to protocol 48, and adds CORR and HMAC as needed.
func (p *Pyro4) chunks(annotations, correlationID []byte, hasID bool, payload []byte) ([]chunk48, error) {
	var chunks []chunk48
	for b := annotations; len(b) > 0; {
		id, data, rest, err := NextAnnotation(b)
		if err != nil {
			return nil, err
		}
		b = rest
		switch {
		case string(id) == annotationCorrelation || string(id) == annotationHMAC:
			continue // these ids are reserved
		case len(data) > max48Annotation:
			return nil, Errorf("annotation %s of %d bytes, want at most %d with protocol 48", id, len(data), max48Annotation)
		}
		chunks = append(chunks, chunk48{id, data})
	}
	if hasID {
		chunks = append(chunks, chunk48{[]byte(annotationCorrelation), correlationID})
	}
	if len(p.Key) > 0 {
		chunks = sortChunks48(chunks)
		chunks = append(chunks, chunk48{[]byte(annotationHMAC), p.sign(chunks, payload)})
	}
	return chunks, nil
}

// serializerFrom48 converts a serializer id from protocol 48 to protocol 502.  It returns false if
// the id is out of range.
func serializerFrom48(id uint16) (uint8, bool) {
	switch id {
	case 1:
		return (python.Serpent{}).ID(), true
	case 2:
		return (python.JSON{}).ID(), true
	case 3:
		return (python.Marshal{}).ID(), true
	case 6:
		return (python.Msgpack{}).ID(), true
	}
	return uint8(id) | python.Pyro4Only, id < python.Pyro4Only
}

// serializerTo48 is the inverse of serializerFrom48.  Ids that protocol 502 lacks keep their number.
func serializerTo48(id uint8) uint16 {
	switch id {
	case (python.Serpent{}).ID():
		return 1
	case (python.JSON{}).ID():
		return 2
	case (python.Marshal{}).ID():
		return 3
	case (python.Msgpack{}).ID():
		return 6
	}
	return uint16(id &^ python.Pyro4Only)
}
