package events

import "github.com/pyro-cluster/pyro-cluster/events/internal/protocol"

// Policy says which events are dropped, or who waits, when a subscriber's queue is full. Whatever
// the policy, a slow subscriber keeps no events from another one.
type Policy string

// The policies.
const (
	// DropOldest makes room by dropping the event that waited longest: the subscriber sees the
	// present. The default.
	DropOldest Policy = "drop-oldest"
	// DropNew drops the new event: the subscriber sees what came first. Pyro3 with
	// PYRO_ES_BLOCKQUEUE=0.
	DropNew Policy = "drop-new"
	// Block lets publishers wait until there is room, at most [BlockTimeout]; then the event is
	// dropped for this subscriber. Pyro3's default.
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
