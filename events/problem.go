package events

import (
	"context"

	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
)

// Problem is a condition of a durable subscription that needs an operator. A subscription has at
// most one of each kind. The broker reports the same type, whose fields are:
//
//	Topic        string
//	Subscription string
//	Kind         ProblemKind
//	Detail       string // cause and remedy
//
// Its String method returns one line for a log.
type Problem = protocol.Problem

// ProblemKind is a string that says why a durable subscription is stuck, or that it has lost events.
type ProblemKind = protocol.ProblemKind

// The kinds of problems. A subscription whose subscribers are only slow or absent has none: its lag
// shows that.
const (
	// ProblemLost means that the topic dropped unhandled events within the last 15 minutes.
	ProblemLost ProblemKind = "lost"
	// ProblemFull means that 10,000 events are unacknowledged, so that no new one is delivered.
	ProblemFull ProblemKind = "full"
	// ProblemUnreachable means that events wait, and no callback could be called for 30 s.
	ProblemUnreachable ProblemKind = "unreachable"
	// ProblemDenied means that events wait, and the ACL keeps them from all callbacks.
	ProblemDenied ProblemKind = "denied"
	// ProblemOverdue means that a call of a callback runs beyond the timeout of its subscription, or
	// for 15 minutes if that has none, or that a subscriber has held an event for 15 minutes.
	ProblemOverdue ProblemKind = "overdue"
	// ProblemDeadLetter means that the dead-letter topic has refused events for 30 s.
	ProblemDeadLetter ProblemKind = "dead-letter"
	// ProblemUnreadable means that the leader could not read the next event for 30 s.
	ProblemUnreadable ProblemKind = "unreadable"
)

// ProblemKinds lists all kinds of problems.
var ProblemKinds = protocol.ProblemKinds

// Problems returns the problems of the durable subscriptions whose topics the caller may subscribe
// to.
func (c *Client) Problems(ctx context.Context) (list []Problem, err error) {
	ctx, cancel := c.withLifetime(ctx, 0)
	defer cancel()
	err = c.readers.Call(ctx, "subscription_problems", &list)
	return list, err
}
