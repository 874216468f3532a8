package protocol

import (
	"fmt"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topic"
)

// ProblemKind says why a durable subscription is stuck, or that it has lost events.
type ProblemKind string

// The kinds of problems. Package events documents each.
const (
	ProblemLost        ProblemKind = "lost"
	ProblemFull        ProblemKind = "full"
	ProblemUnreachable ProblemKind = "unreachable"
	ProblemDenied      ProblemKind = "denied"
	ProblemOverdue     ProblemKind = "overdue"
	ProblemDeadLetter  ProblemKind = "dead-letter"
	ProblemUnreadable  ProblemKind = "unreadable"
)

// ProblemKinds are all kinds of problems.
var ProblemKinds = [...]ProblemKind{ProblemLost, ProblemFull, ProblemUnreachable, ProblemDenied, ProblemOverdue, ProblemDeadLetter, ProblemUnreadable}

// Problem is a condition of a durable subscription that needs an operator. A subscription has at
// most one of each kind.
type Problem struct {
	Topic        string      `pyro:"topic"`
	Subscription string      `pyro:"subscription"`
	Kind         ProblemKind `pyro:"kind"`
	Detail       string      `pyro:"detail"` // cause and remedy
}

func (p Problem) String() string {
	return fmt.Sprintf("subscription %s of topic %s: %s", topic.Quote(p.Subscription), topic.Quote(p.Topic), p.Detail)
}
