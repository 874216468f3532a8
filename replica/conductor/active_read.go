package conductor

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/deadline"
)

const (
	// stallAfter is how long a member may take for a request until reads avoid it, and until a read
	// is sent to a second member.  hedgeAgain is how long it is until each further member gets it.
	stallAfter = 500 * time.Millisecond
	hedgeAgain = 5 * time.Second
)

// readRequest is one that changes nothing.
type readRequest struct {
	*pipeline.Request
	wake chan struct{} // of size 1; nil if nobody waits

	// The conductor's lock guards the rest.
	at       []*member       // those that have it, and have not answered
	reply    *pipeline.Reply // the first one
	failures int             // how often a member was lost while it ran the request
}

// endLocked notes the answer of a member, which is nil if the member was lost.
func (r *readRequest) endLocked(m *member, reply *pipeline.Reply) {
	r.at = slices.DeleteFunc(r.at, func(other *member) bool { return other == m })
	if r.reply == nil {
		r.reply = reply
	}
	signal(r.wake)
}

func (m *member) queueReadLocked(r *readRequest) {
	m.asked, r.at = append(m.asked, r), append(r.at, m)
	signal(m.wake)
}

// isStalledLocked reports whether the member is slow to answer, or hangs.
func (m *member) isStalledLocked() bool {
	_, age := m.conn.running()
	return age >= stallAfter
}

// pickLocked returns a member that has got all answered calls, another one each time, or nil.  It
// prefers those that are not stalled and have the methods, and returns no other if r is on its way
// already.  r may be nil.
func (c *conductor) pickLocked(r *readRequest) (second *member) {
	var methods []string
	if r != nil {
		methods = r.Methods()
	}
	c.reads++
	for i := range c.members {
		m := c.members[(c.reads+i)%len(c.members)]
		if !m.inSync || m.leaving || m.sent < c.answers || r != nil && slices.Contains(r.at, m) {
			continue
		}
		_, lacks := m.lacksLocked(methods)
		if !lacks && !m.isStalledLocked() {
			return m
		}
		if (r == nil || len(r.at) == 0) && (second == nil || !lacks) {
			second = m
		}
	}
	return second
}

// awaitMember waits until pickLocked finds a member, and gives it r unless that is nil.
func (c *conductor) awaitMember(ctx context.Context, r *readRequest) (*member, error) {
	for start := time.Now(); time.Since(start) < memberTimeout; {
		c.mu.Lock()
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

// readBy has a member run a request that changes nothing.  The member runs it after all calls that
// were answered before, and no other node has led when it answers: the read is linearizable.
//
// A slow member cannot be told from a hung one.  So a read that takes long also goes to another
// member, and the first answer counts (a hedged request).
func (c *conductor) readBy(ctx context.Context, message []byte) ([]byte, error) {
	parsed, err := pipeline.ParseRequest(message)
	if err != nil {
		return nil, err
	}
	r := &readRequest{Request: parsed, wake: make(chan struct{}, 1)}
	defer c.withdraw(r)
	hedge := time.NewTimer(stallAfter)
	defer hedge.Stop()
	for {
		c.mu.Lock()
		reply, idle, skipped, poison := r.reply, len(r.at) == 0, c.skipRead == r, r.failures > len(c.members)
		sealed := c.isSealedLocked()
		c.mu.Unlock()
		switch {
		case reply != nil:
			return reply.Message, c.fence.pass(ctx)
		case skipped:
			return nil, c.errSkipped()
		case poison:
			return nil, errPoison
		case idle && sealed: // the next engine answers
			<-ctx.Done()
			return nil, context.Cause(ctx)
		case idle:
			if _, err := c.awaitMember(ctx, r); err != nil {
				return nil, err
			}
			hedge.Reset(stallAfter)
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

// hedge gives a read to one more member if one is free, and returns when to try again.
func (c *conductor) hedge(r *readRequest) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	m := c.pickLocked(r)
	if m == nil || r.reply != nil {
		return stallAfter
	}
	m.queueReadLocked(r)
	return hedgeAgain
}

// withdraw takes a read from the members to which it was not sent yet.
func (c *conductor) withdraw(r *readRequest) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range r.at {
		m.asked = slices.DeleteFunc(m.asked, func(other *readRequest) bool { return other == r })
	}
}

// skipReadLocked fails a read that blocks, resyncs its members, and returns its method.  It returns
// nothing if the request is no read.
func (c *conductor) skipReadLocked(blocking *pipeline.Request) string {
	for _, m := range c.members {
		if i := slices.IndexFunc(m.reading, func(r *readRequest) bool { return r.Request == blocking }); i >= 0 {
			c.skipRead = m.reading[i]
			for _, other := range c.skipRead.at {
				other.resetLocked("it ran a read that was dropped")
			}
			return blocking.Method()
		}
	}
	return ""
}

// offered returns what all connected members offer.
func (c *conductor) offered() core.Metadata {
	c.mu.Lock()
	defer c.mu.Unlock()
	common := func(a, b []string) []string {
		return slices.DeleteFunc(slices.Clone(a), func(name string) bool { return !slices.Contains(b, name) })
	}
	members := slices.DeleteFunc(slices.Clone(c.members), func(m *member) bool { return m.conn == nil })
	if len(members) == 0 { // the last one was lost a moment ago
		members = slices.DeleteFunc(slices.Clone(c.members), func(m *member) bool { return m.meta.Methods == nil })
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
