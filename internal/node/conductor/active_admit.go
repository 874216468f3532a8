package conductor

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/admission"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// logWindow is how much work may be in the log and unanswered.  A logged call always runs, so
// further calls wait in front of the log, where they can still be shed.
const logWindow = 100 * time.Millisecond

// submit serves requestCall: it appends the call to the log when it is its turn, and returns the reply.
// A one-way call returns once it is in the log.
func (c *active) submit(ctx context.Context, q *leaderRequest) ([]byte, error) {
	// The client's node has checked the size while the object was still in primary mode.
	if len(q.request) > maxLoggedCallBytes+keyBytes {
		return nil, errTooLarge(len(q.request), maxLoggedCallBytes)
	}
	ticket, err := c.awaitTurn(ctx, q)
	if err == nil {
		err = c.await(ctx, func() bool {
			open := c.paused == 0 && !c.isSealedLocked()
			if open {
				c.submitted++
			}
			return open
		})
	}
	if err != nil {
		ticket.Done(admission.NotRun)
		return nil, err
	}
	type result struct {
		reply []byte
		err   error
	}
	results := make(chan result, 2)
	c.late.Go(func() { // the call takes up the window until it has run, even if its caller leaves
		var reply []byte
		number, err := c.appender.append(c.ctx, append([]byte{byte(recordKeyedCall)}, q.request...))
		if err == nil {
			if q.oneway {
				results <- result{}
			}
			reply, err = c.answerTo(c.ctx, number)
		}
		took := admission.NotRun
		c.mu.Lock()
		c.submitted--
		if i, ok := c.findLocked(number); ok && c.calls[i].by != nil {
			took = c.calls[i].took
		}
		c.mu.Unlock()
		ticket.Done(took)
		results <- result{reply, err}
	})
	select {
	case r := <-results:
		return r.reply, r.err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// awaitTurn applies admission control to a call.  A retry of a logged call bypasses it.
func (c *active) awaitTurn(ctx context.Context, q *leaderRequest) (*admission.Ticket, error) {
	next, err := newQueuedCall(q.request, false)
	if err == nil {
		err = c.await(ctx, func() bool { return c.begun > 0 && !c.isStartingLocked() })
	}
	isLogged := func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		_, seen := c.keys.lookup(next.key)
		return seen
	}
	if err != nil || isLogged() {
		return nil, err
	}
	ticket, err := c.writeQueue.Admit(next.request.Method(), q.deadline)
	if err == nil {
		err = ticket.Wait(ctx)
	}
	if err == admission.ErrOverloaded && isLogged() {
		err = nil
	}
	return ticket, err
}

// isStartingLocked reports whether the first resync is still in progress.  A slow call that joined the
// replay would make it start over, see [activeSession.catchUp].
func (c *active) isStartingLocked() bool {
	return !slices.ContainsFunc(c.members, func(m *activeMember) bool { return m.inSync }) &&
		slices.ContainsFunc(c.members, func(m *activeMember) bool { return m.lastErr == errNotConnected })
}

// admitRead serves requestRead.
func (c *active) admitRead(ctx context.Context, q *leaderRequest) ([]byte, error) {
	parsed, err := pipeline.ParseRequest(q.request)
	if err != nil {
		return nil, err
	}
	ticket, err := c.readQueue.Admit(parsed.Method(), q.deadline)
	defer ticket.Done(admission.NotRun)
	if err == nil {
		err = ticket.Wait(ctx)
	}
	if err == nil {
		err = c.await(ctx, func() bool { return c.paused == 0 })
	}
	if err != nil {
		return nil, err
	}
	r := &activeRead{Request: parsed, wake: make(chan struct{}, 1), usual: ticket.Cost(0)}
	reply, err := c.readBy(ctx, r)
	if err == nil {
		c.mu.Lock()
		ticket.Done(r.took)
		c.mu.Unlock()
	}
	return reply, err
}

// syncChangedLocked is called when a member has got in or out of sync.  If no member is in sync, it
// lifts the limit of the read queue, so that all waiting reads fail together.
func (c *active) syncChangedLocked() {
	c.changed.Wake()
	n := 0
	for _, m := range c.members {
		if m.inSync {
			n++
		}
	}
	c.readQueue.SetWorkers(cmp.Or(n, math.MaxInt32))
}

func (c *active) longestCall() time.Duration { return c.writeQueue.Longest() }

// pause implements [engine].  It saves a checkpoint, so that the next leader has nothing to replay.
func (c *active) pause(ctx context.Context) error {
	add := func(n int) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.paused += n
		c.changed.Wake()
	}
	add(1)
	context.AfterFunc(ctx, func() { add(-1) })
	ctx, cancel := c.whileRunning(ctx)
	defer cancel()
	for {
		connected, busy, hung := c.busyMembers()
		switch {
		case connected == 0:
			return nil
		case len(busy) == 0:
			_, err := c.save(ctx)
			return err
		case len(busy) == hung || !deadline.Sleep(ctx, pollInterval):
			return fmt.Errorf("%w: %s", errMembersBusy, strings.Join(busy, ", "))
		}
	}
}

// busyMembers returns the connected members that still have calls to run, and how many of them hang.
func (c *active) busyMembers() (connected int, busy []string, hung int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range c.members {
		if m.conn == nil {
			continue
		}
		connected++
		if j, age := m.conn.oldest(); j.request != nil || c.submitted > 0 || m.lagLocked() > 0 {
			busy = append(busy, m.uri.String())
			if age > hungAfter && !c.isAwaitedLocked(j) {
				hung++
			}
		}
	}
	return connected, busy, hung
}
