package protocol

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topic"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
)

// PublisherID identifies who assigned an event's sequence number: a client, or a node on behalf of
// a publisher that assigns none.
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

// Message decodes the payload.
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

// Append encodes the event as clients publish it and nodes forward it:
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

// AppendHead encodes the fields that precede the message.
func (e *Event) AppendHead(b []byte) []byte {
	b = append(b, e.Publisher[:]...)
	b = binary.AppendUvarint(b, e.Sequence)
	b = binary.AppendVarint(b, e.Time.UnixNano())
	return append(varint.AppendBytes(b, e.Topic), e.Serializer)
}

// PutUvarint writes n, which must fit, as a uvarint that is padded to exactly len(b) bytes.
func PutUvarint(b []byte, n uint64) {
	for i := range b {
		b[i] = byte(n) | 0x80
		n >>= 7
	}
	b[len(b)-1] &^= 0x80
}

// ErrMalformed reports bytes that do not follow the encoding.
var ErrMalformed = errors.New("events: malformed message")

// ReadPublisher decodes a publisher id.
func ReadPublisher(r *varint.Reader) (id PublisherID) {
	copy(id[:], r.Take(len(id)))
	return id
}

// ReadEvent decodes what [Event.Append] wrote. The payload aliases the input.
func ReadEvent(r *varint.Reader) Event {
	e := Event{Publisher: ReadPublisher(r), Sequence: r.Uint()}
	e.Time = time.Unix(0, r.Int())
	e.Topic = r.Text(topic.MaxBytes)
	e.Serializer = r.Byte()
	e.Payload = r.BytesMax(MaxEventBytes)
	return e
}
