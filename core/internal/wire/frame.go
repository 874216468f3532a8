package wire

import (
	"bytes"
	"compress/zlib"
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// A message of protocol 502 is a header, annotations and a payload.  All integers are big-endian.
//
//	 0               4       6   7   8      10      12              16              20
//	+---------------+-------+---+---+-------+-------+---------------+---------------+
//	| 'P' 'Y' 'R' 'O'|  502  |typ|ser| flags |  seq  |  payload len  |  annot. len   |
//	+---------------+-------+---+---+-------+-------+---------------+---------------+
//	 20                                                             36      38      40
//	+---------------------------------------------------------------+-------+-------+
//	| correlation id, meaningful with FlagCorrelationID, else zero  |   0   | 0x4dc5|
//	+---------------------------------------------------------------+-------+-------+
//
// Annotations, together as long as the header says, each:
//
//	+---------------+---------------+------------------+
//	| id, 4 ASCII   | length        | data             |
//	+---------------+---------------+------------------+
//
// Then the payload, compressed by zlib with FlagCompressed; its length is that of the bytes sent.
const (
	HeaderBytes     = 40
	PrefixBytes     = 6 // tag and version, which are checked before more is read
	ProtocolVersion = 502
	headerMagic     = 0x4dc5
	HeaderTag       = "PYRO"
)

// The types of a message.
const (
	MsgConnect     = 1 // client: handshake
	MsgConnectOK   = 2
	MsgConnectFail = 3 // the payload is a text; the server closes
	MsgInvoke      = 4
	MsgResult      = 5
	MsgPing        = 6 // both ways
)

// The flags of a message; unknown ones are ignored.
const (
	FlagException      = 0x01 // the payload of a result is an exception
	FlagCompressed     = 0x02
	FlagOneway         = 0x04 // no reply will follow
	FlagBatch          = 0x08 // set on the request and on its result
	FlagItemStream     = 0x10 // the result is a stream, its id in annotation "STRM"
	FlagKeepSerialized = 0x20 // a blob
	FlagCorrelationID  = 0x40
)

// The annotations that core uses.  STRM and BLBI are Pyro's.  Those of this project:
//
//   - PCAB, in CONNECT: the client is of this project, see abilities.go.  The others go to such
//     clients alone.
//   - PCCT, in CONNECTOK: the contracts of the methods, see expose.AppendContracts.  A server of
//     this project always sends it.
//   - PCNX, in a RESULT with an exception: the server did not run the method.  No data.
//   - PCKA, in CONNECT: for how many milliseconds after the end of the connection the client wants
//     replies cached, as a number of 4 bytes.  In CONNECTOK: they are, see package replycache;
//     without data: there is no room for them.
//   - PCID, in INVOKE: the call's number in the session that PCKA of the CONNECTOK names, 8 bytes.
//   - PCMX, in CONNECTOK: how many bytes a message to the server may have behind its header,
//     inflated, as a number of 4 bytes.
//   - PCHB, in CONNECTOK: the server supports pushback.  In INVOKE: the client asks for it.  In a
//     RESULT with PCNX: how long the call would have waited, and how much each queued call adds to
//     that, as two 4-byte numbers of milliseconds.  The byte 1 follows if all running and queued calls
//     are of the same method.
//   - PCCN, in CONNECTOK: the server cancels calls that nobody waits for.  In a oneway PING: the
//     caller of the call with that sequence number has given up.  No data.
const (
	AnnotationStream      = "STRM"
	AnnotationDeadline    = "PCDL"
	AnnotationBlob        = "BLBI"
	AnnotationContracts   = "PCCT"
	AnnotationNotExecuted = "PCNX"
	AnnotationErrorCode   = "PCER"
	AnnotationMaxBytes    = "PCMX"
	AnnotationReplyCache  = "PCKA"
	AnnotationCallID      = "PCID"
	AnnotationNoSession   = "PCNS"
	AnnotationCancel      = "PCCN"
	AnnotationHealthCheck = "PCHC"
	AnnotationSameTLS     = "PCHT"
	AnnotationPushback    = "PCHB"
	AnnotationServerToken = "PCTK"
)

// MaxSendBytes bounds what is sent: Pyro5 refuses more than 1 GiB when nobody changed its
// configuration.
const MaxSendBytes = 1 << 30

// Header is the fixed part of a message.
type Header struct {
	Type           uint8
	Serializer     uint8
	Flags          uint16
	Seq            uint16
	payloadLen     uint32
	AnnotationsLen uint32
	CorrelationID  [16]byte
}

// Message is a complete message.  In a received message, the slices are valid until the next read.
type Message struct {
	Header
	Annotations []byte // well-formed chunks
	Payload     []byte // inflated
	Size        int    // size on the wire, if it was read
}

// checkPrefix checks the first six bytes.  Its error texts are Pyro5's, because clients see them in
// CONNECTFAIL.
func checkPrefix(b []byte) error {
	if string(b[:4]) != HeaderTag {
		return Errorf("invalid data")
	}
	switch v := binary.BigEndian.Uint16(b[4:]); v {
	case ProtocolVersion:
		return nil
	case Version48:
		return ErrVersion48
	default:
		return Errorf("invalid protocol version: %d", v)
	}
}

// ParseHeader parses the first 40 bytes of a message and checks the sizes in it: limit bounds
// payload and annotations together.  The header is returned with a MessageTooLargeError, too.
func ParseHeader(b []byte, limit int) (Header, error) {
	if err := checkPrefix(b); err != nil {
		return Header{}, err
	}
	h := Header{
		Type:           b[6],
		Serializer:     b[7],
		Flags:          binary.BigEndian.Uint16(b[8:]),
		Seq:            binary.BigEndian.Uint16(b[10:]),
		payloadLen:     binary.BigEndian.Uint32(b[12:]),
		AnnotationsLen: binary.BigEndian.Uint32(b[16:]),
		CorrelationID:  [16]byte(b[20:36]),
	}
	if binary.BigEndian.Uint16(b[38:]) != headerMagic {
		return Header{}, Errorf("invalid message or protocol version")
	}
	if total := h.BodyLen(); total > int64(limit) {
		return h, TooLarge(total, limit)
	}
	return h, nil
}

// BodyLen is the number of bytes behind the header.
func (h Header) BodyLen() int64 { return int64(h.AnnotationsLen) + int64(h.payloadLen) }

// ParseBody makes a message from a header and its body.  The message shares memory with body, except
// for a decompressed payload.
func ParseBody(h Header, body []byte, limit int) (Message, error) {
	if int64(len(body)) != h.BodyLen() {
		return Message{}, Errorf("payload length doesn't match message header")
	}
	m := Message{Header: h, Annotations: body[:h.AnnotationsLen], Payload: body[h.AnnotationsLen:]}
	if err := CheckAnnotations(m.Annotations); err != nil {
		return Message{}, err
	}
	if h.Flags&FlagCompressed != 0 {
		payload, err := inflate(m.Payload, limit-len(m.Annotations))
		if err != nil {
			return Message{}, err
		}
		m.Payload = payload
		m.Flags &^= FlagCompressed
	}
	return m, nil
}

// ParseMessage parses the message at the start of b and returns the bytes behind it.
// io.ErrUnexpectedEOF means that b is too short.
func ParseMessage(b []byte, limit int) (m Message, rest []byte, err error) {
	if len(b) < HeaderBytes {
		return Message{}, b, io.ErrUnexpectedEOF
	}
	h, err := ParseHeader(b[:HeaderBytes], limit)
	if err != nil {
		return Message{}, b, err
	}
	if int64(len(b)-HeaderBytes) < h.BodyLen() {
		return Message{}, b, io.ErrUnexpectedEOF
	}
	end := HeaderBytes + int(h.BodyLen())
	m, err = ParseBody(h, b[HeaderBytes:end], limit)
	return m, b[end:], err
}

// AnnotationHeaderBytes is the size of an annotation's id and length, which precede its data.
const AnnotationHeaderBytes = 8

// NextAnnotation cuts the first chunk off b, which is not empty.
func NextAnnotation(b []byte) (id, data, rest []byte, err error) {
	if len(b) < 8 {
		return nil, nil, nil, Errorf("annotation chunk length exceeds remaining data")
	}
	n := int64(binary.BigEndian.Uint32(b[4:]))
	if n > int64(len(b)-8) {
		return nil, nil, nil, Errorf("annotation chunk length exceeds remaining data")
	}
	return b[:4], b[8 : 8+n], b[8+n:], nil
}

// CheckAnnotations returns an error unless b consists of well-formed chunks.
func CheckAnnotations(b []byte) error {
	for len(b) > 0 {
		id, _, rest, err := NextAnnotation(b)
		if err != nil {
			return err
		}
		if !IsASCII(id) {
			return Errorf("annotation id %q is not ascii", id)
		}
		b = rest
	}
	return nil
}

// IsASCII reports whether s has only ASCII characters.
func IsASCII[T string | []byte](s T) bool {
	for i := range len(s) {
		if s[i] >= 0x80 {
			return false
		}
	}
	return true
}

// Annotation returns the data of m's last annotation with that id.
func (m Message) Annotation(id string) (data []byte, ok bool) {
	return FindAnnotation(m.Annotations, id)
}

// FindAnnotation returns the data of the last chunk in b with that id.
func FindAnnotation[T string | []byte](b T, id string) (data T, ok bool) {
	for len(b) >= AnnotationHeaderBytes {
		n := uint64(b[4])<<24 | uint64(b[5])<<16 | uint64(b[6])<<8 | uint64(b[7])
		if n > uint64(len(b)-AnnotationHeaderBytes) {
			break
		}
		if string(b[:4]) == id {
			data, ok = b[AnnotationHeaderBytes:][:n], true
		}
		b = b[AnnotationHeaderBytes:][n:]
	}
	return data, ok
}

// HasAnnotation reports whether the message has an annotation with that id.
func (m Message) HasAnnotation(id string) bool {
	_, ok := m.Annotation(id)
	return ok
}

// AnnotationMap copies the annotations of m; nil if there are none.
func (m Message) AnnotationMap() map[string][]byte { return AnnotationMap(m.Annotations) }

// AnnotationMap copies the chunks in b; nil if there are none.
func AnnotationMap[T string | []byte](b T) map[string][]byte {
	if len(b) == 0 {
		return nil
	}
	a := make(map[string][]byte)
	for rest := append([]byte(nil), b...); len(rest) > 0; {
		id, data, next, err := NextAnnotation(rest)
		if err != nil {
			break
		}
		a[string(id)], rest = slices.Clip(data), next
	}
	return a
}

// BeginMessage appends room for a header, and the annotations in the order of their ids.  The
// payload is to be appended next; FinishMessage fills in the header.
func BeginMessage(dst []byte, a map[string][]byte) ([]byte, error) {
	var room [HeaderBytes]byte
	dst = append(dst, room[:]...)
	if len(a) == 0 {
		return dst, nil
	}
	return AppendAnnotations(dst, a)
}

// AppendAnnotations appends annotations in the order of their ids.
func AppendAnnotations(dst []byte, a map[string][]byte) ([]byte, error) {
	ids := make([]string, 0, len(a))
	for id, data := range a {
		if err := CheckAnnotation(id, data); err != nil {
			return dst, err
		}
		ids = append(ids, id)
	}
	slices.Sort(ids)
	for _, id := range ids {
		dst = AppendAnnotation(dst, id, a[id])
	}
	return dst, nil
}

// CheckAnnotation returns an error if id is not four ASCII characters, or data is too large.
func CheckAnnotation(id string, data []byte) error {
	if len(id) != 4 || !IsASCII(id) {
		return Errorf("annotation identifier must be 4 ascii characters, got %q", id)
	}
	if len(data) > MaxSendBytes {
		return TooLarge(int64(len(data)), MaxSendBytes)
	}
	return nil
}

// AppendAnnotation appends an annotation, which must be valid according to CheckAnnotation.
func AppendAnnotation(dst []byte, id string, data []byte) []byte {
	return append(binary.BigEndian.AppendUint32(append(dst, id...), uint32(len(data))), data...)
}

// AnnotationsBytes returns the encoded size of the annotations.
func AnnotationsBytes(a map[string][]byte) (n int) {
	for _, data := range a {
		n += 8 + len(data)
	}
	return n
}

// FinishMessage fills in the header of the message in b, whose annotations take h.AnnotationsLen
// bytes.
func FinishMessage(b []byte, h *Header) error { return FinishMessageParts(b, 0, h) }

// FinishMessageParts is like FinishMessage, for a payload with a further apart bytes outside b.
func FinishMessageParts(b []byte, apart int, h *Header) error {
	body := len(b) - HeaderBytes + apart
	if body > MaxSendBytes {
		return TooLarge(int64(body), MaxSendBytes)
	}
	copy(b, HeaderTag)
	binary.BigEndian.PutUint16(b[4:], ProtocolVersion)
	b[6], b[7] = h.Type, h.Serializer
	binary.BigEndian.PutUint16(b[8:], h.Flags)
	binary.BigEndian.PutUint16(b[10:], h.Seq)
	binary.BigEndian.PutUint32(b[12:], uint32(body)-h.AnnotationsLen)
	binary.BigEndian.PutUint32(b[16:], h.AnnotationsLen)
	copy(b[20:36], h.CorrelationID[:])
	binary.BigEndian.PutUint16(b[36:], 0)
	binary.BigEndian.PutUint16(b[38:], headerMagic)
	return nil
}

// AppendMessage appends a whole message with an already encoded payload.
func AppendMessage(dst []byte, h Header, a map[string][]byte, payload []byte) ([]byte, error) {
	start := len(dst)
	dst, err := BeginMessage(dst, a)
	if err != nil {
		return dst[:start], err
	}
	h.AnnotationsLen = uint32(AnnotationsBytes(a))
	dst = append(dst, payload...)
	if err := FinishMessage(dst[start:], &h); err != nil {
		return dst[:start], err
	}
	return dst, nil
}

// TooLarge returns a MessageTooLargeError, a subclass of Pyro5's ProtocolError, with Pyro5's text.
func TooLarge(n int64, limit int) error {
	return &Error{python.MessageTooLargeError, fmt.Sprintf("message too large (%d, max=%d)", n, limit)}
}

// inflate decompresses a payload to at most limit bytes.  Memory grows only with the actual output.
func inflate(data []byte, limit int) ([]byte, error) {
	z, err := zlib.NewReader(bytes.NewReader(data))
	if err != nil {
		return nil, Errorf("compressed payload: %v", err)
	}
	defer z.Close()
	var out bytes.Buffer
	n, err := io.Copy(&out, io.LimitReader(z, int64(limit)+1))
	if err != nil {
		return nil, Errorf("compressed payload: %v", err)
	}
	if n > int64(limit) {
		return nil, &Error{python.MessageTooLargeError, fmt.Sprintf("message too large (inflated, max=%d)", limit)}
	}
	return out.Bytes(), nil
}

// ErrMessageType returns the error for a message of an unexpected type.
func ErrMessageType(got uint8, want string) error {
	return Errorf("invalid msg type %d received (expected: %s)", got, want)
}

// PingSerializer is the dummy serializer id that Pyro5 puts into PING.
const PingSerializer = 42

// Timeout returns the caller's timeout, from annotation PCDL.  A oneway call has no timeout, because
// nobody would learn that it was dropped.
func (m *Message) Timeout() (time.Duration, bool) {
	if m.Flags&FlagOneway != 0 {
		return 0, false
	}
	if data, ok := FindAnnotation(m.Annotations, AnnotationDeadline); ok && len(data) == 4 {
		return time.Duration(binary.BigEndian.Uint32(data)) * time.Millisecond, true
	}
	return 0, false
}

// MaxBytes returns the peer's message limit from annotation PCMX, or MaxSendBytes without one.
func (m Message) MaxBytes() int {
	if data, ok := m.Annotation(AnnotationMaxBytes); ok && len(data) == 4 {
		return int(min(binary.BigEndian.Uint32(data), MaxSendBytes))
	}
	return MaxSendBytes
}

// NewPing returns a PING message with a text.
func NewPing(seq uint16, text string) []byte {
	b := append(make([]byte, HeaderBytes), text...)
	if err := FinishMessage(b, &Header{Type: MsgPing, Serializer: PingSerializer, Seq: seq}); err != nil {
		panic(err) // cannot happen: callers pass short constants
	}
	return b
}
