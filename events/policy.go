package events

import "github.com/pyro-cluster/pyro-cluster/events/internal/protocol"

// Policy is the slow-consumer policy: it says what happens when a subscriber's queue is full. Under
// no policy does a slow subscriber cause another one to lose events.
type Policy string

// The policies.
const (
	// DropOldest drops the oldest queued event, so the subscriber sees the latest ones. It is the
	// default.
	DropOldest Policy = "drop-oldest"
	// DropNew drops the new event, like Pyro3 with PYRO_ES_BLOCKQUEUE=0.
	DropNew Policy = "drop-new"
	// Block applies backpressure, like Pyro3's default: publishers wait for room, for at most
	// [BlockTimeout]. After that, this subscriber loses the events that do not fit.
	Block Policy = "block"
	// Disconnect ends the subscription.
	Disconnect Policy = "disconnect"
)

// The capacity of a subscriber's queue, in events.
const (
	DefaultQueue = protocol.DefaultQueue // 1,000, as in Pyro3
	MaxQueue     = protocol.MaxQueue     // 100,000
)

// BlockTimeout, 5 s, is the longest that a publisher waits for a subscriber with the policy [Block].
const BlockTimeout = protocol.BlockTimeout

// ParsePolicy returns the policy of that name, in any case. The empty name is [DropOldest].
func ParsePolicy(s string) (Policy, error) {
	p, err := protocol.ParsePolicy(s)
	return Policy(p), err
}
