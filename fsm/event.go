package fsm

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"time"
)

// Event is an event in a durable topic.
type Event struct {
	Number uint64 // offset in its topic, from 1
	Time   int64  // stamped by the leader, nanoseconds since 1970
	ID     string // the publisher's idempotency key, or empty
	Key    string // the publisher's key for its subject, or empty
	Data   []byte
	// Letter is nil unless the event is a dead letter that was written from format 8 on.
	Letter *Letter
}

// NewEvent is an event that is to be appended to a topic.
type NewEvent struct {
	// ID is the event's idempotency key: an event whose ID the topic has seen is not stored again.
	// The state remembers a bounded number of ids, see eventIDs.
	ID   string
	Key  string
	Data []byte // not copied
	// Delay is how long cursors wait for the event.  Only KindAppendDelayed uses it.
	Delay time.Duration
}

// An event in a segment:
//
//	4 bytes   length of all that follows the checksum
//	4 bytes   CRC-32C of that
//	8 bytes   number, with letterBit if there is a letter
//	8 bytes   time
//	uvarint   length of the id, and the id
//	uvarint   length of the key, and the key
//	uvarint   only with letterBit: length of the letter, and the letter (see [Letter.appendTo])
//	data      the rest
//
// Numbers of fixed size are big endian.
const (
	eventFrame = 8
	eventFixed = 16
	letterBit  = 1 << 63
)

// AppendEvent appends an event to b in the format of segments.
func AppendEvent(b []byte, e *Event) []byte {
	start := len(b)
	if b == nil {
		b = make([]byte, 0, eventFrame+eventFixed+2*binary.MaxVarintLen32+len(e.ID)+len(e.Key)+len(e.Data))
	}
	b = append(b, make([]byte, eventFrame)...)
	number := e.Number
	if e.Letter != nil {
		number |= letterBit
	}
	b = binary.BigEndian.AppendUint64(b, number)
	b = binary.BigEndian.AppendUint64(b, uint64(e.Time))
	b = appendSized(b, e.ID)
	b = appendSized(b, e.Key)
	if e.Letter != nil {
		b = appendSized(b, e.Letter.appendTo(nil))
	}
	b = append(b, e.Data...)
	body := b[start+eventFrame:]
	binary.BigEndian.PutUint32(b[start:], uint32(len(body)))
	binary.BigEndian.PutUint32(b[start+4:], crc32.Checksum(body, castagnoli))
	return b
}

// EventSize returns the size of the first event in b, which may exceed len(b).  It is 0 if b is too
// short to tell.
func EventSize(b []byte) int {
	if len(b) < eventFrame {
		return 0
	}
	return eventFrame + int(binary.BigEndian.Uint32(b))
}

// ParseEvent returns the first event in b, and its size.  If the event is truncated, n is 0.  The
// error wraps [ErrCorrupt].  The event's Data aliases b.
func ParseEvent(b []byte) (e Event, n int, err error) {
	n = EventSize(b)
	if n == 0 || n > len(b) {
		return Event{}, 0, nil
	}
	body := b[eventFrame:n:n]
	if got, want := crc32.Checksum(body, castagnoli), binary.BigEndian.Uint32(b[4:]); got != want {
		return Event{}, 0, fmt.Errorf("fsm: event: checksum %08x, want %08x: %w", got, want, ErrCorrupt)
	}
	if len(body) < eventFixed {
		return Event{}, 0, fmt.Errorf("fsm: event of %d bytes: %w", len(body), ErrCorrupt)
	}
	number := binary.BigEndian.Uint64(body)
	e.Number = number &^ letterBit
	e.Time = int64(binary.BigEndian.Uint64(body[8:]))
	r := eventFields{rest: body[eventFixed:]}
	e.ID, e.Key = string(r.bytes()), string(r.bytes())
	if number&letterBit != 0 {
		letter := eventFields{rest: r.bytes()}
		e.Letter = readLetter(&letter)
		r.failed = r.failed || letter.failed
	}
	if r.failed {
		return Event{}, 0, fmt.Errorf("fsm: event %d: length of a text: %w", e.Number, ErrCorrupt)
	}
	e.Data = r.rest
	return e, n, nil
}

// eventFields reads the fields of variable size in an event.  After a failure they are all zero.
type eventFields struct {
	rest   []byte
	failed bool
}

func (r *eventFields) uint() uint64 {
	n, used := binary.Uvarint(r.rest)
	if used <= 0 {
		*r = eventFields{failed: true}
		return 0
	}
	r.rest = r.rest[used:]
	return n
}

func (r *eventFields) bytes() (b []byte) {
	length := r.uint()
	if length > uint64(len(r.rest)) {
		*r = eventFields{failed: true}
		return nil
	}
	b, r.rest = r.rest[:length], r.rest[length:]
	return b
}

func appendSized[T string | []byte](b []byte, field T) []byte {
	return append(binary.AppendUvarint(b, uint64(len(field))), field...)
}
