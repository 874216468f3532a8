package events

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/varint"
)

// ObjectID is the id and the name of the event server.
const ObjectID = "Pyro.EventService"

// MaxEventBytes bounds the encoded message of an event.
const MaxEventBytes = 128 << 10

// batchBytes is how many bytes of events, and one event more, go into a message while there is more
// to send than the other side takes. Core receives messages of up to 128 KiB without moving them.
const batchBytes = 140 << 10

// The bounds of one call that publishes.
const (
	maxPublishEvents = 1000
	maxPublishBytes  = 256 << 10 // and one event more
)

// publisherID identifies whoever numbered an event: a [Client], or a node on behalf of a publisher
// that does not number its events.
type publisherID [16]byte

// clusterPublisher numbers the events of the cluster itself by the revisions of its state, each of
// which has room for changesPerRevision.
var clusterPublisher = publisherID{'c', 'l', 'u', 's', 't', 'e', 'r'}

const changesPerRevision = 1 << 16

// topicPublisher numbers the events that a durable topic has. Created tells topics of the same name
// apart.
func topicPublisher(created uint64) publisherID {
	id := publisherID{'t', 'o', 'p', 'i', 'c'}
	binary.BigEndian.PutUint64(id[8:], created)
	return id
}

// isOwn reports whether an id is one that nodes have in common.
func (id publisherID) isOwn() bool {
	return id == clusterPublisher || id == topicPublisher(binary.BigEndian.Uint64(id[8:]))
}

// Event is what a subscriber gets.
type Event struct {
	// The size is a multiple of 16 bytes, the steps in which the compiler copies an event. If the
	// last step overlaps the one before it, the next copy has to wait for both, which costs a client
	// a twentieth of a delivery.

	// Topic is the one that it was published to, as the publisher wrote it.
	Topic string
	// Time is when the node got it from its publisher, by that node's clock; events of one call
	// have the same.
	Time time.Time
	// Number, ID and Key are those of an event of a durable topic, for those who read it or have a
	// durable subscription. Numbers count the events of a topic from 1.
	Number  uint64
	ID, Key string
	// Lost is how many events the topic dropped, by retention or a purge, before the durable
	// subscription had handled them. The next event that it delivers to any subscriber has the count.
	Lost uint64

	publisher  publisherID
	sequence   uint64 // of the publisher's events
	serializer uint8
	payload    []byte // the message, encoded; shared with other events, never changed
}

// Decode stores the message in out, as [python.Convert] does. Bytes go into the memory that a
// *[]byte has already, if there is enough of it.
func (e *Event) Decode(out any) error {
	if b, ok := out.(*[]byte); ok && e.serializer == msgpackID {
		if raw, ok := msgpackBin(e.payload); ok {
			*b = append((*b)[:0], raw...)
			return nil
		}
	}
	v, err := e.Message()
	if err != nil {
		return err
	}
	return python.Convert(out, v)
}

// Message returns the message as the value that core decodes: int64, string, map[string]any and so
// on.
func (e *Event) Message() (any, error) {
	s, ok := python.SerializerByID(e.serializer)
	if !ok {
		return nil, fmt.Errorf("events: message in unknown serializer %d", e.serializer)
	}
	v, err := s.ParseValue(e.payload)
	if err != nil {
		return nil, fmt.Errorf("events: message of topic %q: %w", e.Topic, err)
	}
	return v, nil
}

// The serializers' numbers on the wire.
const msgpackID = 4

// serializerID returns the number of a serializer by its name.
func serializerID(name string) (uint8, python.Serializer, bool) {
	s, ok := python.SerializerByName(name)
	if !ok {
		return 0, nil, false
	}
	return s.ID(), s, true
}

// msgpackBin returns the bytes of a msgpack value that is nothing but bytes.
func msgpackBin(b []byte) ([]byte, bool) {
	if len(b) >= 2 && b[0] == 0xc4 && int(b[1]) == len(b)-2 { // up to 255 bytes
		return b[2:], true
	}
	if len(b) < 2 || b[0] < 0xc4 || b[0] > 0xc6 {
		return nil, false
	}
	width := 1 << (b[0] - 0xc4)
	if len(b) < 1+width {
		return nil, false
	}
	var n uint64
	for _, x := range b[1 : 1+width] {
		n = n<<8 | uint64(x)
	}
	if body := b[1+width:]; uint64(len(body)) == n {
		return body, true
	}
	return nil, false
}

// An event on the wire, between clients and nodes and among nodes:
//
//	16 bytes  publisher
//	uvarint   sequence
//	varint    time, nanoseconds since 1970
//	string    topic: uvarint length, bytes
//	1 byte    serializer of the message
//	bytes     message: uvarint length, bytes
func (e *Event) append(b []byte) []byte {
	return varint.AppendBytes(e.appendHead(b), e.payload)
}

// appendHead is append up to the message.
func (e *Event) appendHead(b []byte) []byte {
	b = append(b, e.publisher[:]...)
	b = binary.AppendUvarint(b, e.sequence)
	b = binary.AppendVarint(b, e.Time.UnixNano())
	return append(varint.AppendBytes(b, e.Topic), e.serializer)
}

// appendBin appends p as a message of msgpack, with its length, without the way through the
// serializer.
func appendBin(b, p []byte) []byte {
	var head [5]byte
	h := head[:0]
	switch n := len(p); {
	case n <= 0xff:
		h = append(h, 0xc4, byte(n))
	case n <= 0xffff:
		h = binary.BigEndian.AppendUint16(append(h, 0xc5), uint16(n))
	default:
		h = binary.BigEndian.AppendUint32(append(h, 0xc6), uint32(n))
	}
	b = binary.AppendUvarint(b, uint64(len(h)+len(p)))
	return append(append(b, h...), p...)
}

// putUvarint fills b with n, which has room in it. The last bytes are zero if n needs fewer.
func putUvarint(b []byte, n uint64) {
	for i := range b {
		b[i] = byte(n) | 0x80
		n >>= 7
	}
	b[len(b)-1] &^= 0x80
}

// errMalformed is bytes that are no event, or no batch.
var errMalformed = errors.New("events: malformed message")

func readPublisher(r *varint.Reader) (id publisherID) {
	copy(id[:], r.Take(len(id)))
	return id
}

// readEvent reads what append wrote; the payload is a part of what is read.
func readEvent(r *varint.Reader) Event {
	e := Event{publisher: readPublisher(r), sequence: r.Uint()}
	e.Time = time.Unix(0, r.Int())
	e.Topic = r.Text(maxTopicBytes)
	e.serializer = r.Byte()
	e.payload = r.BytesMax(MaxEventBytes)
	return e
}
