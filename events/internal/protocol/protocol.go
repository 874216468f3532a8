// Package protocol holds what the event client and the broker must agree on: the encodings of
// events, batches and acknowledgements, the limits, and the error codes. It does no I/O.
//
// Clients and nodes of the previous release speak these encodings too, so they may only be extended.
package protocol

import "time"

// ObjectID is the object id and the registered name of the event service.
const ObjectID = "Pyro.EventService"

// The topics on which every node reports changes of the cluster.
const (
	TopicName   = "$cluster.name"
	TopicMember = "$cluster.member"
)

// ObjectLog is the Settings of a durable topic whose events go to no live subscriber.
const ObjectLog = "log of an object"

// DefaultSerializer encodes the messages of the Go client and of the cluster itself.
const DefaultSerializer = "msgpack"

// Limits that the client checks before it sends, and that the broker enforces.
const (
	// MaxEventBytes bounds the encoded message of an event.
	MaxEventBytes = 128 << 10
	// MaxPublishEvents bounds the events of one call.
	MaxPublishEvents = 1000
	// MaxDurableBytes bounds the encoded message of a durable event: 1 MiB and the serializer's
	// overhead.
	MaxDurableBytes = 1<<20 + 1<<10
	// MaxAppendBytes bounds the events of one append, with EventOverhead for each.
	MaxAppendBytes = MaxDurableBytes + 32<<10
	// EventOverhead is the most that a stored event occupies besides its ID, key and message.
	EventOverhead = 40
	// MaxIDBytes bounds the ID of an event, and its key.
	MaxIDBytes = 255

	// MinAckWait and MaxAckWait bound the acknowledgement timeout of a durable subscriber.
	MinAckWait = time.Second
	MaxAckWait = 24 * time.Hour
	// MaxInFlight bounds the events of a durable subscription that subscribers hold or that await
	// redelivery. Each gap in the acknowledged ranges has one of them, so it also bounds the
	// replicated state.
	MaxInFlight = 10_000
)

// BulkBytes is the size above which the durable events of a call, with [EventOverhead] for each,
// queue apart from smaller ones. Under overload they wait for seconds.
const BulkBytes = 16 << 10

// Target sizes of messages. A message may exceed its target by one event.
const (
	// BatchBytes is the size of a batch while the sender has a backlog. Core receives messages of up
	// to 128 KiB without copying them.
	BatchBytes = 140 << 10
	// MaxReplyBytes is the size of a reply with events of a durable topic.
	MaxReplyBytes = 1 << 20
)

// List returns strings as a Python list, which is empty rather than None for nil.
func List(list []string) []any {
	values := make([]any, len(list))
	for i, s := range list {
		values[i] = s
	}
	return values
}
