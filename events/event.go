package events

import (
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
)

// ObjectID is the object id and the registered name of the event service, "Pyro.EventService".
const ObjectID = protocol.ObjectID

// MaxEventBytes bounds the encoded message of a published event: 128 KiB.
const MaxEventBytes = protocol.MaxEventBytes

// The topics on which the cluster reports its own changes. Programs can subscribe to them, but not
// publish.
const (
	// TopicName, "$cluster.name", has an event for each name that is registered, tagged or removed.
	TopicName = protocol.TopicName
	// TopicMember, "$cluster.member", has an event for each node that joins or is removed, and for each
	// member of a group that joins, leaves or is suspected.
	TopicMember = protocol.TopicMember
)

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

	_          [8]byte // see the size above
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

// Message returns the message as the value that core decodes: int64, string, map[string]any and so
// on.
func (e *Event) Message() (any, error) {
	wire := protocol.Event{Topic: e.Topic, Serializer: e.serializer, Payload: e.payload}
	return wire.Message()
}

// The serializers' numbers on the wire.
const msgpackID = 4
