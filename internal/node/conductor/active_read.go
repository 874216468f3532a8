package conductor

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

const (
	// stallAfter is how long a member may take for a request before reads avoid it, and before a
	// read is hedged to a second member.  hedgeAgain is the delay before each further member gets
	// the read.
	stallAfter = 500 * time.Millisecond
	hedgeAgain = 5 * time.Second
)

// activeRead is a request that does not change the object, and so bypasses the log.
type activeRead struct {
	*pipeline.Request
	wake  chan struct{} // size 1; nil if nobody waits
	usual time.Duration // longest recent service time of the method; 0 if unknown

	// The engine's lock guards the rest.
	at       []*activeMember // members that have the request and have not replied
	reply    *pipeline.Reply // the first reply
	took     time.Duration   // service time of the latest reply
	failures int             // number of members that were lost while they ran the request
}

// endLocked records the reply of a member, or nil if the member was lost.
func (r *activeRead) endLocked(m *activeMember, reply *pipeline.Reply) {
	r.at = slices.DeleteFunc(r.at, func(other *activeMember) bool { return other == m })
	if r.reply == nil {
		r.reply = reply
	}
	signal(r.wake)
}

func (m *activeMember) queueReadLocked(r *activeRead) {
	m.asked, r.at = append(m.asked, r), append(r.at, m)
	signal(m.wake)
}

// isStalledLocked reports whether the member is slow to answer, or hangs.
func (m *activeMember) isStalledLocked() bool {
	_, age := m.conn.running()
	return age >= stallAfter
}

// writesLocked reports whether the member is connected, and does not declare the methods read-only.
func (m *activeMember) writesLocked(methods []string) bool {
	return m.conn != nil && !m.definition.reads(methods, m.meta.Contracts)
}

// pickLocked chooses a member for the read r, or returns nil.  Among the members that have been sent
// all answered calls, it takes the one with the fewest reads.  A member that is stalled or lacks a
// method is only a fallback, and is never used for a hedge. r may be nil.
func (c *active) pickLocked(r *activeRead) (second *activeMember) {
	var methods []string
	if r != nil {
		methods = r.Methods()
	}
	c.reads++
	var best *activeMember
	for i := range c.members {
		m := c.members[(c.reads+i)%len(c.members)]
		if !m.inSync || m.leaving || m.sent < c.answers || (r != nil && slices.Contains(r.at, m)) || m.writesLocked(methods) {
			continue
		}
		_, lacks := m.lacksLocked(methods)
		if !lacks && !m.isStalledLocked() {
			if best == nil || len(m.asked)+len(m.reading) < len(best.asked)+len(best.reading) {
				best = m
			}
		} else if (r == nil || len(r.at) == 0) && (second == nil || !lacks) {
			second = m
		}
	}
	return cmp.Or(best, second)
}

// awaitMember waits until pickLocked finds a member, and queues r there unless r is nil.
func (c *active) awaitMember(ctx context.Context, r *activeRead) (*activeMember, error) {
	for start := time.Now(); time.Since(start) < memberTimeout; {
		c.mu.Lock()
		if r != nil && slices.ContainsFunc(c.members, func(m *activeMember) bool { return m.writesLocked(r.Methods()) }) {
			c.mu.Unlock()
			return nil, errNotReadOnly
		}
		m := c.pickLocked(r)
		if m != nil && r != nil {
			m.queueReadLocked(r)
		}
		c.mu.Unlock()
		if m != nil {
			return m, nil
		}
		if !deadline.Sleep(ctx, pollInterval) {
			return nil, context.Cause(ctx)
		}
	}
	return nil, python.ConnectionClosedError.New("no member of %s can be reached", c.object)
}

// readBy has one member run a read-only request.  The read is linearizable: the member runs it
// after all calls that were answered before, and the lease is checked after its reply.
//
// A slow member cannot be told from a hung one.  So a slow read is also sent to another member, and
// the first reply wins (a hedged request).
func (c *active) readBy(ctx context.Context, r *activeRead) ([]byte, error) {
	defer c.withdraw(r)
	hedgeAfter := min(max(stallAfter, 2*r.usual), r.usual+hedgeAgain)
	hedge := time.NewTimer(hedgeAfter)
	defer hedge.Stop()
	for {
		c.mu.Lock()
		reply, idle, skipped, poison := r.reply, len(r.at) == 0, c.skipRead == r, r.failures >= maxAttempts
		sealed := c.isSealedLocked()
		c.mu.Unlock()
		switch {
		case reply != nil:
			return reply.Message, c.fence.pass(ctx)
		case skipped:
			return nil, c.errSkipped()
		case poison:
			return nil, errFailedTwice(c.object, r.Method(), "")
		case idle && sealed: // the next engine answers
			<-ctx.Done()
			return nil, context.Cause(ctx)
		case idle:
			if _, err := c.awaitMember(ctx, r); err != nil {
				return nil, err
			}
			hedge.Reset(hedgeAfter)
		}
		select {
		case <-r.wake:
		case <-hedge.C:
			hedge.Reset(c.hedge(r))
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// hedge sends a read to one more member if one is free, and returns the delay before the next
// attempt.
func (c *active) hedge(r *activeRead) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	m := c.pickLocked(r)
	if m == nil || r.reply != nil {
		return stallAfter
	}
	m.queueReadLocked(r)
	return hedgeAgain
}

// withdraw removes a read from the queues of the members that have not been sent it yet.
func (c *active) withdraw(r *activeRead) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range r.at {
		m.asked = slices.DeleteFunc(m.asked, func(other *activeRead) bool { return other == r })
	}
}

// skipReadLocked fails a blocking read, resyncs its members, and returns its method.  It returns ""
// if the request is not a read.
func (c *active) skipReadLocked(blocking *pipeline.Request) string {
	for _, m := range c.members {
		if i := slices.IndexFunc(m.reading, func(r *activeRead) bool { return r.Request == blocking }); i >= 0 {
			c.skipRead = m.reading[i]
			for _, other := range c.skipRead.at {
				other.resetLocked("it ran a read that was dropped")
			}
			return blocking.Method()
		}
	}
	return ""
}

// offered returns the metadata that all connected members have in common.
func (c *active) offered() core.Metadata {
	c.mu.Lock()
	defer c.mu.Unlock()
	common := func(a, b []string) []string {
		return slices.DeleteFunc(slices.Clone(a), func(name string) bool { return !slices.Contains(b, name) })
	}
	members := slices.DeleteFunc(slices.Clone(c.members), func(m *activeMember) bool { return m.conn == nil })
	if len(members) == 0 { // the last member was lost a moment ago
		members = slices.DeleteFunc(slices.Clone(c.members), func(m *activeMember) bool { return m.meta.Methods == nil })
	}
	var all core.Metadata
	for i, m := range members {
		if i == 0 {
			all = m.meta
			all.Contracts = maps.Clone(all.Contracts)
		}
		all.Methods, all.Oneway, all.Attrs = common(all.Methods, m.meta.Methods), common(all.Oneway, m.meta.Oneway), common(all.Attrs, m.meta.Attrs)
		maps.DeleteFunc(all.Contracts, func(method string, own expose.Contract) bool {
			return own.Repeat() != m.meta.Contracts[method].Repeat()
		})
	}
	return all
}
