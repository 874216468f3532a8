package core

import (
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
)

// maxUncheckedIdle is how long a connection may be idle. No firewall forgets sooner.
const maxUncheckedIdle = 30 * time.Second

const (
	overdueAfter       = 500 * time.Millisecond
	maxUncheckedOneway = time.Second
)

// idleState is what is known of a connection.
type idleState struct {
	taken    wire.Instant // when a call got it last from among the idle ones, or it was made
	answered bool         // something came since then
}

// newIdleState returns what is known of a connection that was just made.
func newIdleState() idleState { return idleState{taken: wire.Now()} }

// sawReply is called when something came.
func (c *idleState) sawReply() { c.answered = true }

// idleCheck is what is known of the connections of a proxy. It doubts a connection that was idle for
// IdleLimit, and one that had only oneway calls for onewayLimit. It also doubts those that were not
// used since a call began that is overdue. One call at a time is watched for that, so that no list
// of calls is needed.
type idleCheck struct {
	watched *idleState   // whose call is watched; nil if there is none
	since   wire.Instant // when that began
	overdue wire.Instant // when the last call began that was found to wait for long
}

// needsPing reports whether an idle connection is to be asked before a call, and watches that call if
// no other is watched.
func (t *idleCheck) needsPing(c *idleState) bool {
	now := wire.Now()
	if t.watched != nil && now-t.since > wire.Instant(overdueAfter) {
		t.overdue, t.watched = t.since, nil
	}
	if t.watched == nil {
		t.watched, t.since = c, now
	}
	idle := now - c.taken
	doubted := idle > wire.Instant(maxUncheckedIdle) || !c.answered && idle > wire.Instant(maxUncheckedOneway) || t.overdue != 0 && c.taken < t.overdue
	if c.answered || doubted {
		c.taken, c.answered = now, false
	}
	return doubted
}

// callEnded is called when a call has ended.
func (t *idleCheck) callEnded(c *idleState) {
	if t.watched == c {
		t.watched = nil
	}
}
