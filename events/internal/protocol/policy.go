package protocol

import (
	"fmt"
	"strings"
	"time"
)

// Policy is what happens when a subscriber's queue is full. Package events documents each.
type Policy string

// The policies.
const (
	DropOldest Policy = "drop-oldest"
	DropNew    Policy = "drop-new"
	Block      Policy = "block"
	Disconnect Policy = "disconnect"
)

// The bounds of a subscriber's queue.
const (
	DefaultQueue = 1000    // events, as in Pyro3
	MaxQueue     = 100_000 // events
)

// ParsePolicy returns the policy of that name; the empty one is [DropOldest].
func ParsePolicy(s string) (Policy, error) {
	switch p := Policy(strings.ToLower(s)); p {
	case "":
		return DropOldest, nil
	case DropOldest, DropNew, Block, Disconnect:
		return p, nil
	}
	return "", fmt.Errorf("policy %q: want drop-oldest, drop-new, block or disconnect", s)
}

// CheckQueue validates the capacity of a queue, and returns [DefaultQueue] for zero.
func CheckQueue(n int) (int, error) {
	switch {
	case n == 0:
		return DefaultQueue, nil
	case n < 0 || n > MaxQueue:
		return 0, fmt.Errorf("queue of %d events: want 1 to %d", n, MaxQueue)
	}
	return n, nil
}

// BlockTimeout is how long a publisher waits at most for a subscriber with the policy [Block].
const BlockTimeout = 5 * time.Second
