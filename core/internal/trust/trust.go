// Package trust finds idle connections that a firewall may have forgotten. Nobody learns of that,
// and a call on one of them would wait in vain. So the proxy sends PING before it uses such a
// connection. During a call it cannot find out, as Python's servers answer PING only between calls.
package trust

import (
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
)

// IdleLimit is how long a connection may be idle. No firewall forgets sooner.
const IdleLimit = 30 * time.Second

const (
	overdueAfter = 500 * time.Millisecond
	onewayLimit  = time.Second
)

// Conn is what is known of a connection.
type Conn struct {
	taken    wire.Instant // when a call got it last from among the idle ones, or it was made
	answered bool         // something came since then
}

// New returns what is known of a connection that was just made.
func New() Conn { return Conn{taken: wire.Now()} }

// Answered is called when something came.
func (c *Conn) Answered() { c.answered = true }

// Trust is what is known of the connections of a proxy. It doubts a connection that was idle for
// IdleLimit, and one that had only oneway calls for onewayLimit. It also doubts those that were not
// used since a call began that is overdue. One call at a time is watched for that, so that no list
// of calls is needed.
type Trust struct {
	watched *Conn        // whose call is watched; nil if there is none
	since   wire.Instant // when that began
	overdue wire.Instant // when the last call began that was found to wait for long
}

// Doubts reports whether an idle connection is to be asked before a call, and watches that call if
// no other is watched.
func (t *Trust) Doubts(c *Conn) bool {
	now := wire.Now()
	if t.watched != nil && now-t.since > wire.Instant(overdueAfter) {
		t.overdue, t.watched = t.since, nil
	}
	if t.watched == nil {
		t.watched, t.since = c, now
	}
	idle := now - c.taken
	doubted := idle > wire.Instant(IdleLimit) || !c.answered && idle > wire.Instant(onewayLimit) || t.overdue != 0 && c.taken < t.overdue
	if c.answered || doubted {
		c.taken, c.answered = now, false
	}
	return doubted
}

// Ended is called when a call has ended.
func (t *Trust) Ended(c *Conn) {
	if t.watched == c {
		t.watched = nil
	}
}
