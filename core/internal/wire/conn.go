package wire

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/bufpool"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/socket"
)

const (
	// The buffer for a long body starts at firstStepBytes, and grows by growthFactor as bytes
	// arrive, whatever length the header claims.
	firstStepBytes = 64 << 10
	growthFactor   = 16
	// writeStepBytes is the number of bytes that one deadline covers.
	writeStepBytes = 1 << 20
	// FlushBytes is the size at which buffered replies are written, even if more requests wait.  It
	// leaves room for one more reply in a buffer that the connection retains.
	FlushBytes = 48 << 10
)

// Conn reads and writes messages on a socket.  One goroutine at a time may read, and one may write.
type Conn struct {
	Socket net.Conn
	In     *Buffer
	Limit  int    // largest message body
	Body   []byte // buffer for bodies that exceed the read buffer; reused
	Out    []byte // buffer for the next message to write; reused
	Pyro4  *Pyro4 // nil for protocol 502

	// Memory, if not nil, is the quota from which a large message is taken before it is read.  Trim
	// gives it back.
	Memory Memory
	Taken  int // quota held for Body; whoever takes Body over takes this too

	// StepTimeout limits each step of reading a message that has begun, and of writing one.  Zero
	// means no limit; clients use the call's context instead.
	StepTimeout  time.Duration
	ReadBounded  bool    // a read deadline is set
	writeBounded Instant // the write deadline; 0 if none was set

	steps      sync.Mutex // guards isStepping
	isStepping bool       // the read deadline is that of a step

	pusher *socket.Writer // nil before the first write
	pushed net.Conn       // the socket that pusher was made for; Socket may be replaced
}

// Memory is a quota of memory for messages.
type Memory interface {
	// TakeMemory waits until there is room for n bytes, and returns how many have to be given back.
	TakeMemory(n int) int
	GiveMemory(n int)
}

// New returns the connection over nc, which refuses messages of more than limit bytes.
func New(nc net.Conn, limit int) *Conn {
	return &Conn{Socket: nc, In: NewBuffer(nc), Limit: limit}
}

// ReadMessage reads the next message, which is valid until the next read.  The error is io.EOF if
// the connection ended between two messages, io.ErrUnexpectedEOF if it ended inside of one, and a
// ProtocolError if the bytes are no message.
func (w *Conn) ReadMessage() (Message, error) {
	if _, err := w.In.Peek(1); err != nil {
		return Message{}, err
	}
	return w.ReadStarted()
}

// ReadStarted is ReadMessage once the first byte is there.
func (w *Conn) ReadStarted() (m Message, err error) {
	var h Header
	switch {
	case w.Pyro4 != nil:
		h, err = w.readHeader48()
	case w.TakeAhead(&m):
		return m, nil
	default:
		h, err = w.readHeader()
	}
	if err != nil {
		return Message{}, Torn(err)
	}
	w.takeMemory(h)
	body, err := w.readBody(int(h.BodyLen()))
	if err != nil {
		return Message{}, Torn(err)
	}
	if err := w.endSteps(); err != nil {
		return Message{}, err
	}
	if w.Pyro4 != nil {
		m, err = w.Pyro4.parseBody(h, body, w.Limit)
		m.Size = header48Bytes + len(body)
	} else {
		m, err = ParseBody(h, body, w.Limit)
		m.Size = HeaderBytes + len(body)
	}
	w.keepMemory(len(body), &m)
	if err != nil {
		err = unread(h, 0, err)
	}
	return m, err
}

// readHeader checks the prefix first, so that a client of another protocol is rejected without
// having to send 40 bytes.
func (w *Conn) readHeader() (Header, error) {
	if w.In.Buffered() < HeaderBytes {
		if err := w.boundStep(); err != nil {
			return Header{}, err
		}
	}
	prefix, err := w.In.Peek(PrefixBytes)
	if err != nil {
		return Header{}, err
	}
	if err := checkPrefix(prefix); err != nil {
		return Header{}, err
	}
	b, err := w.In.Peek(HeaderBytes)
	if err != nil {
		return Header{}, err
	}
	h, err := ParseHeader(b, w.Limit)
	if err == nil {
		w.In.Discard(HeaderBytes)
		return h, nil
	}
	if IsTooLarge(err) {
		w.In.Discard(HeaderBytes)
		err = unread(h, h.BodyLen(), err)
	}
	return h, err
}

// maxInflation is zlib's maximum compression ratio (zlib.net, "Technical Details").
const maxInflation = 1032

// takeMemory reserves quota for the worst-case size of a large message, including decompression.
func (w *Conn) takeMemory(h Header) {
	if w.Memory == nil {
		return
	}
	n := h.BodyLen()
	if h.Flags&FlagCompressed != 0 {
		n += min(int64(h.payloadLen)*maxInflation, int64(w.Limit))
	}
	if n < LargeBytes {
		return
	}
	w.giveMemory()
	w.Taken = w.Memory.TakeMemory(int(n))
}

// keepMemory releases the part of the reserved quota that the decompressed message did not need.
func (w *Conn) keepMemory(body int, m *Message) {
	if extra := w.Taken - body - len(m.Payload); extra > 0 {
		w.Memory.GiveMemory(extra)
		w.Taken -= extra
	}
}

func (w *Conn) giveMemory() {
	if w.Taken > 0 {
		w.Memory.GiveMemory(w.Taken)
		w.Taken = 0
	}
}

// readBody returns the next n bytes, which are valid until the next read.
func (w *Conn) readBody(n int) ([]byte, error) {
	if n > len(w.In.b) {
		return w.readLarge(n)
	}
	if w.In.Buffered() < n {
		if err := w.boundStep(); err != nil {
			return nil, err
		}
	}
	b, err := w.In.Peek(n)
	if err != nil {
		return nil, err
	}
	w.In.Discard(n)
	return b, nil
}

// Holds reports whether payload is the tail of w.Body, rather than part of the read buffer or
// decompressed.
func (w *Conn) Holds(payload []byte) bool {
	return len(payload) > 0 && len(payload) <= len(w.Body) && &payload[len(payload)-1] == &w.Body[len(w.Body)-1]
}

// MemoryOf returns w.Body if it holds payload and payload is large, and otherwise nil.
func (w *Conn) MemoryOf(payload []byte) []byte {
	if len(payload) < LargeBytes || !w.Holds(payload) {
		return nil
	}
	return w.Body
}

// readLarge reads n bytes into w.Body.
func (w *Conn) readLarge(n int) ([]byte, error) {
	w.Body = w.Body[:0]
	if cap(w.Body) < n {
		if kept := bufpool.GetLarge(n); kept != nil {
			w.Body = kept
		}
	}
	for len(w.Body) < n {
		if w.In.Buffered() < n-len(w.Body) {
			if err := w.boundStep(); err != nil {
				return nil, err
			}
		}
		if free := cap(w.Body) - len(w.Body); free == 0 {
			w.Body = append(make([]byte, 0, NextStep(n, cap(w.Body))), w.Body...)
		}
		step := min(n-len(w.Body), cap(w.Body)-len(w.Body), writeStepBytes)
		start := len(w.Body)
		w.Body = w.Body[:start+step]
		if _, err := io.ReadFull(w.In, w.Body[start:]); err != nil {
			return nil, err
		}
	}
	return w.Body, nil
}

// NextStep returns the next buffer capacity for a body of n bytes, given the current capacity have.
// Growing in steps makes memory follow the bytes that arrive, not the length that the header claims.
func NextStep(n, have int) int {
	if step := max(growthFactor*have, firstStepBytes); n > 2*step {
		return step
	}
	return n
}

// boundStep gives the peer StepTimeout for the next read.
func (w *Conn) boundStep() error {
	if w.StepTimeout <= 0 {
		return nil
	}
	w.ReadBounded = true
	w.setStepping(true)
	return w.Socket.SetReadDeadline(time.Now().Add(w.StepTimeout))
}

// endSteps clears the read deadline after a message has been read.
func (w *Conn) endSteps() error {
	if !w.ReadBounded {
		return nil
	}
	w.ReadBounded = false
	w.setStepping(false)
	return w.Socket.SetReadDeadline(time.Time{})
}

func (w *Conn) setStepping(isStepping bool) {
	w.steps.Lock()
	defer w.steps.Unlock()
	w.isStepping = isStepping
}

// SetIdleDeadline sets the read deadline of raw, the connection's socket, unless a message is still
// arriving.  Any goroutine may call it.
func (w *Conn) SetIdleDeadline(raw net.Conn, deadline time.Time) {
	w.steps.Lock()
	defer w.steps.Unlock()
	if !w.isStepping {
		raw.SetReadDeadline(deadline)
	}
}

// Torn turns io.EOF inside a message into io.ErrUnexpectedEOF.
func Torn(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// Write sends b, with one write unless it is long, and says how many bytes of it went out.
func (w *Conn) Write(b []byte) (n int, err error) {
	for {
		if err := w.boundWrite(); err != nil {
			return n, err
		}
		if n == 0 {
			n = w.Push(b)
			if n == len(b) {
				return n, nil
			}
		}
		step, err := w.Socket.Write(b[n:min(len(b), n+writeStepBytes)])
		n += step
		if err != nil || n == len(b) {
			return n, err
		}
	}
}

// Push writes as much of b as the socket takes at once, see [socket.Writer.Push].
func (w *Conn) Push(b []byte) int {
	if !Scatters(w.Socket) {
		return 0
	}
	if w.pushed != w.Socket {
		w.pusher, w.pushed = socket.NewWriter(w.Socket), w.Socket
	}
	return w.pusher.Push(b)
}

// Scatters reports whether nc supports vectored writes, and can continue writing after a deadline.
// TLS does neither.
func Scatters(nc net.Conn) bool {
	switch nc.(type) {
	case *net.TCPConn, *net.UnixConn:
		return true
	}
	return false
}

// WriteLarge sends b.  If large is not nil, it is inserted into b at offset cut.
func (w *Conn) WriteLarge(b, large []byte, cut int) error {
	if large == nil || !Scatters(w.Socket) {
		if large != nil {
			b = slices.Insert(b, cut, large...)
		}
		_, err := w.Write(b)
		return err
	}
	var v struct { // one allocation for all steps
		parts net.Buffers
		room  [3][]byte
	}
	for {
		if err := w.boundWrite(); err != nil {
			return err
		}
		step := min(len(large), writeStepBytes)
		v.parts = append(v.room[:0], b[:cut], large[:step])
		large, b, cut = large[step:], b[cut:], 0
		if len(large) == 0 {
			v.parts = append(v.parts, b)
		}
		if _, err := v.parts.WriteTo(w.Socket); err != nil || len(large) == 0 {
			return err
		}
	}
}

// boundWrite keeps the write deadline between one and two StepTimeouts ahead.  Setting it for every
// message would cost as much as the rest of the write.
func (w *Conn) boundWrite() error {
	if w.StepTimeout <= 0 {
		return nil
	}
	now := Now()
	if w.writeBounded != 0 && w.writeBounded-now >= Instant(w.StepTimeout) {
		return nil
	}
	w.writeBounded = now + Instant(2*w.StepTimeout)
	return w.Socket.SetWriteDeadline(ProgramStart.Add(time.Duration(w.writeBounded)))
}

// HasRequest reports whether a whole message was read ahead, so that reading it does not wait.
func (w *Conn) HasRequest() bool {
	if w.Pyro4 != nil {
		return w.hasRequest48()
	}
	b := w.In.b[w.In.r:w.In.w]
	return len(b) >= HeaderBytes && lengths(b) <= uint64(len(b)-HeaderBytes)
}

// lengths returns the body length in the header b: payload plus annotations.
func lengths(b []byte) uint64 {
	return uint64(binary.BigEndian.Uint32(b[12:])) + uint64(binary.BigEndian.Uint32(b[16:]))
}

// TakeAhead is the fast path of ReadMessage: it parses the next message in place if all of it is
// buffered, uncompressed and without unusual annotations.
func (w *Conn) TakeAhead(m *Message) bool {
	b := w.In.b[w.In.r:w.In.w]
	if len(b) < HeaderBytes || w.ReadBounded {
		return false
	}
	size := lengths(b)
	flags := binary.BigEndian.Uint16(b[8:])
	annotations := binary.BigEndian.Uint32(b[16:])
	switch {
	case size > uint64(min(len(b)-HeaderBytes, w.Limit)) || flags&FlagCompressed != 0:
		return false
	case string(b[:4]) != HeaderTag || binary.BigEndian.Uint16(b[4:]) != ProtocolVersion || binary.BigEndian.Uint16(b[38:]) != headerMagic:
		return false
	case annotations != 0 && !IsDeadlineAlone(b[HeaderBytes:HeaderBytes+annotations]):
		return false
	}
	m.Type, m.Serializer, m.Flags, m.Seq = b[6], b[7], flags, binary.BigEndian.Uint16(b[10:])
	m.payloadLen, m.AnnotationsLen, m.CorrelationID = uint32(size)-annotations, annotations, [16]byte(b[20:36])
	m.Size = HeaderBytes + int(size)
	b = b[HeaderBytes:m.Size:m.Size]
	m.Annotations, m.Payload = b[:annotations:annotations], b[annotations:]
	w.In.Discard(m.Size)
	return true
}

// Trim gives large buffers away, which an idle connection should not keep.
func (w *Conn) Trim() {
	w.Body, w.Out = bufpool.KeepLarge(w.Body), bufpool.KeepLarge(w.Out)
	w.giveMemory()
}

// Instant is a time since the start of the program, which takes less room than a time.Time.
type Instant time.Duration

// ProgramStart is what an [Instant] counts from.
var ProgramStart = time.Now()

// Now returns the present time.
func Now() Instant { return Instant(time.Since(ProgramStart)) }

// IsDeadlineAlone reports whether annotations are PCDL alone.
func IsDeadlineAlone(b []byte) bool {
	return len(b) == 12 && string(b[:8]) == AnnotationDeadline+"\x00\x00\x00\x04"
}

// LargeBytes is the size from which data is sent and received without a copy, directly in its
// owner's memory.
const LargeBytes = 32 << 10
