package conductor

import (
	"fmt"
	"slices"
	"time"
)

// hungAfter is how long a member may be stuck behind the others, or in a read, before the status
// reports it as out of sync.
const hungAfter = 5 * time.Second

// newActive returns the engine of [ModeActive].
func newActive(a *assignment) engine { return activeEngine{newConductor(a)} }

// activeEngine is a conductor whose status also reports blocked calls and hung members.
type activeEngine struct{ *conductor }

func (e activeEngine) status() *Status {
	s := e.conductor.status()
	e.mu.Lock()
	defer e.mu.Unlock()
	if j, age := e.blockingLocked(); age > BlockedAfter {
		s.Blocked = &BlockedCall{Method: j.request.Method(), Since: time.Now().Add(-age)}
	}
	for _, m := range e.members {
		i := slices.IndexFunc(s.Members, func(other MemberStatus) bool { return other.URI == m.uri.String() })
		if i < 0 || m.leaving || m.conn == nil {
			continue
		}
		j, age := m.conn.oldest()
		hung := age > hungAfter && !e.isAwaitedLocked(j)
		if hung || age > BlockedAfter {
			s.Members[i].InStep = s.Members[i].InStep && !hung
			s.Members[i].Trouble = fmt.Sprintf("no answer to %s for %v", j.request.Method(), age.Round(time.Second))
		}
	}
	return s
}

// isAwaitedLocked reports whether a job is a call that no member has finished.
func (c *conductor) isAwaitedLocked(j job) bool {
	return j.call != nil && j.call.number > max(c.survived, c.answers)
}

// blockingLocked returns the request that blocks the others, and how long it has run: a call that
// no member has finished, or else the oldest request if all members are stalled.
func (c *conductor) blockingLocked() (blocking job, longest time.Duration) {
	awaited, free := false, false
	for _, m := range c.members {
		if m.conn == nil {
			continue
		}
		j, age := m.conn.oldest()
		free = free || m.inSync && age < stallAfter
		if is := c.isAwaitedLocked(j); is && !awaited || is == awaited && age > longest {
			blocking, longest, awaited = j, age, is
		}
	}
	if free && !awaited {
		return job{}, 0
	}
	return blocking, longest
}
