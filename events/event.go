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
	// Its message has the keys action, revision, name, uri and tags.
	TopicName = protocol.TopicName
	// TopicMember, "$cluster.member", has an event for each node that joins or is removed, and for each
	// member of a group that joins, leaves, is suspected or is alive again. Its message has the keys
	// action and revision, with node, name and address for a node, or group, member, uri and reason for a member.
	TopicMember = protocol.TopicMember
)

// Event is an event as a subscriber or reader receives it. [Event.Decode] and [Event.Message]
// return its message.
type Event struct {
	// The size must be a multiple of 16 bytes, the unit in which the compiler copies it. Otherwise
	// the last store overlaps the one before, the next copy stalls on both, and a delivery takes 5
	// % longer.

	// Topic is the topic that the event was published to. An ordinary topic is spelled as the
	// publisher did. A durable topic is in lower case for [Client.Subscribe], and otherwise spelled
	// as the reader did. So compare it without regard to case.
	Topic string
	// Time is when the first node received the event, by that node's clock. Events of one call have
	// the same time.
	Time time.Time
	// Number is the offset of the event in a durable topic, counted from 1. ID and Key are those of
	// its [NewEvent]. All three are zero for events from [Client.Subscribe].
	Number  uint64
	ID, Key string
	// Lost is the number of events that retention or a purge dropped before the durable
	// subscription had handled them. The next event that it delivers, to any subscriber, carries
	// the count. After a change of leader, the same gap may be reported twice.
	Lost uint64
	// Attempt is the number of this delivery to a durable subscription, from 1. It is zero for other
	// events.
	Attempt int
	// Letter says why an event of a dead-letter topic is there. It is nil for other events, and for
	// those from [Client.Subscribe].
	//
	// Stored data: it is also nil for letters that releases before 0.6 have written.
	Letter *DeadLetter

	group      *string // the token of the cluster and consumer group that have delivered it, or nil
	serializer uint8
	payload    []byte // the encoded message; shared with other events, never modified
}

// DeadLetter describes a job that a consumer group has given up.
type DeadLetter struct {
	ID       string // the ID from the job's [NewEvent]; the letter has an ID of its own
	Attempts int
	Error    string // what ended the last attempt, in at most 8 KiB
}

// groupToken returns the token with which the event was delivered. It is empty if the event is not
// from a durable subscription, such as one from [Client.Read].
func (e *Event) groupToken() string {
	if e.group == nil {
		return ""
	}
	return *e.group
}

// Decode stores the message in out, as [python.Convert] does. If out is a *[]byte with enough
// capacity, Decode reuses its memory.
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

// msgpackBin returns the content of b if b is a single MessagePack bin value.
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

// Message returns the message as a dynamic value: int64, string, map[string]any and so on.
func (e *Event) Message() (any, error) {
	wire := protocol.Event{Topic: e.Topic, Serializer: e.serializer, Payload: e.payload}
	return wire.Message()
}

// msgpackID is the wire id of the MessagePack serializer.
const msgpackID = 4
