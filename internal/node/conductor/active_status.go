package conductor

import (
	"fmt"
	"slices"
	"time"
)

// hungAfter is how long a member may be stuck behind the others, or in a read, before the status
// reports it as out of sync.
const hungAfter = 5 * time.Second

// status implements [engine].  It adds blocked calls and hung members to the progress.
func (c *active) status() *Status {
	s := c.progress()
	c.mu.Lock()
	defer c.mu.Unlock()
	if j, age := c.blockingLocked(); age > BlockedAfter {
		s.Blocked = &BlockedCall{Method: j.request.Method(), Since: time.Now().Add(-age)}
	}
	for _, m := range c.members {
		i := slices.IndexFunc(s.Members, func(other MemberStatus) bool { return other.URI == m.uri.String() })
		if i < 0 || m.leaving || m.conn == nil {
			continue
		}
		j, age := m.conn.oldest()
		hung := c.isHungLocked(j, age)
		s.Members[i].Loading = !m.inSync && (m.lastErr == errNotConnected || hung)
		if hung || age > BlockedAfter {
			s.Members[i].InStep = s.Members[i].InStep && !hung
			s.Members[i].Trouble = fmt.Sprintf("no answer to %s for %v", j.request.Method(), age.Round(time.Second))
		}
	}
	return s
}

// isHungLocked reports whether a member hangs, given its oldest job and the age of that job.
func (c *active) isHungLocked(j job, age time.Duration) bool {
	return age > hungAfter && !c.isAwaitedLocked(j)
}

// connections implements [engine].
func (c *active) connections() (conns []*memberConn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range c.members {
		if m.inSync && m.conn != nil {
			conns = append(conns, m.conn)
		}
	}
	return conns
}

// hasTried implements [engine].
func (c *active) hasTried(uri string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	i := slices.IndexFunc(c.members, func(m *activeMember) bool { return m.uri.String() == uri })
	if i < 0 {
		return false
	}
	m := c.members[i]
	if m.lastErr != errNotConnected {
		return true
	}
	if m.leaving || m.conn == nil {
		return false
	}
	j, age := m.conn.oldest()
	return c.isHungLocked(j, age) || age > BlockedAfter
}

func (c *active) progress() *Status {
	s := &Status{Object: c.object, Different: []string{}} // not null in JSON
	c.saver.mu.Lock()
	s.Repaired = c.saver.repaired
	for method := range c.saver.different {
		s.Different = append(s.Different, method)
	}
	lastErr := c.saver.lastErr
	c.saver.mu.Unlock()
	slices.Sort(s.Different)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil {
		lastErr = c.err
	}
	s.Trouble, s.Changes, s.Answered = textOf(lastErr), c.read, c.answers
	if c.state != nil {
		s.Saved, s.StateBytes = c.state.through, len(c.state.plain())
	}
	for _, m := range c.members {
		s.Members = append(s.Members, MemberStatus{URI: m.uri.String(), InStep: m.inSync, Behind: m.lagLocked(), Since: m.since, Trouble: textOf(m.lastErr)})
	}
	return s
}

// isAwaitedLocked reports whether a job is a call that no member has finished.
func (c *active) isAwaitedLocked(j job) bool {
	return j.call != nil && j.call.number > max(c.survived, c.answers)
}

// blockingLocked returns the request that blocks the others, and how long it has run: a call that
// no member has finished, or else the oldest request if all members are stalled.
func (c *active) blockingLocked() (blocking job, longest time.Duration) {
	awaited, free := false, false
	for _, m := range c.members {
		if m.conn == nil {
			continue
		}
		j, age := m.conn.oldest()
		free = free || (m.inSync && age < stallAfter)
		is := c.isAwaitedLocked(j)
		if (is && !awaited) || (is == awaited && age > longest) {
			blocking, longest, awaited = j, age, is
		}
	}
	if free && !awaited {
		return job{}, 0
	}
	return blocking, longest
}
