package protocol

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/topic"
	"github.com/pyro-cluster/pyro-cluster/internal/varint"
)

// PublisherID identifies whoever numbered an event: a [Client], or a node on behalf of a publisher
// that does not number its events.
type PublisherID [16]byte

// Event is an event as streams and links between nodes carry it.
type Event struct {
	Topic      string    // spelled as the publisher did
	Time       time.Time // when the first node received it
	Publisher  PublisherID
	Sequence   uint64 // position among the publisher's events
	Serializer uint8
	Payload    []byte // the encoded message; shared with other events, never modified
}

// Message returns the message as the value that core decodes: int64, string, map[string]any and so
// on.
func (e *Event) Message() (any, error) {
	s, ok := python.SerializerByID(e.Serializer)
	if !ok {
		return nil, fmt.Errorf("events: message in unknown serializer %d", e.Serializer)
	}
	v, err := s.ParseValue(e.Payload)
	if err != nil {
		return nil, fmt.Errorf("events: message of topic %q: %w", e.Topic, err)
	}
	return v, nil
}

// An event on the wire, between clients and nodes and among nodes:
//
//	16 bytes  publisher
//	uvarint   sequence
//	varint    time, nanoseconds since 1970
//	string    topic: uvarint length, bytes
//	1 byte    serializer of the message
//	bytes     message: uvarint length, bytes
func (e *Event) Append(b []byte) []byte {
	return varint.AppendBytes(e.AppendHead(b), e.Payload)
}

// AppendHead is append up to the message.
func (e *Event) AppendHead(b []byte) []byte {
	b = append(b, e.Publisher[:]...)
	b = binary.AppendUvarint(b, e.Sequence)
	b = binary.AppendVarint(b, e.Time.UnixNano())
	return append(varint.AppendBytes(b, e.Topic), e.Serializer)
}

// PutUvarint fills b with n, which has room in it. The last bytes are zero if n needs fewer.
func PutUvarint(b []byte, n uint64) {
	for i := range b {
		b[i] = byte(n) | 0x80
		n >>= 7
	}
	b[len(b)-1] &^= 0x80
}

// ErrMalformed is bytes that are no event, or no batch.
var ErrMalformed = errors.New("events: malformed message")

func ReadPublisher(r *varint.Reader) (id PublisherID) {
	copy(id[:], r.Take(len(id)))
	return id
}

// ReadEvent reads what append wrote; the payload is a part of what is read.
func ReadEvent(r *varint.Reader) Event {
	e := Event{Publisher: ReadPublisher(r), Sequence: r.Uint()}
	e.Time = time.Unix(0, r.Int())
	e.Topic = r.Text(topic.MaxBytes)
	e.Serializer = r.Byte()
	e.Payload = r.BytesMax(MaxEventBytes)
	return e
}
