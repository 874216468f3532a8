package conductor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/versions"
)

const (
	readBytes = 1 << 20 // of the log at once

	// minCachedCalls is how many calls are remembered at least, though a checkpoint has them: clients of
	// other nodes may still ask for an answer.
	minCachedCalls = 1024
	// maxCachedBytes bounds the requests in memory, and so does it the answers.  Older requests are read
	// from the log again, so the conductor never has to stop reading, however much is unsaved.
	maxCachedBytes = 16 << 20
)

var errTooSlow = errors.New("it was too slow")

// readLog reads the log up to its present end.
func (c *conductor) readLog() error {
	for {
		t, ok := c.topic()
		if !ok || t.Last <= c.read { // only this goroutine changes read
			return nil
		}
		events, err := c.cluster.ReadEvents(c.ctx, topicOf(c.object), c.read+1, readBytes)
		if err != nil || len(events) == 0 {
			return err
		}
		if err := c.take(events); err != nil {
			return err
		}
	}
}

// take takes events of the log over.
func (c *conductor) take(events []fsm.Event) (err error) {
	calls := make([]*call, len(events))
	for i := range events {
		if calls[i], err = callIn(&events[i]); err != nil {
			return fmt.Errorf("event %d: %w", events[i].Number, err)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, e := range events {
		if next := calls[i]; next != nil {
			c.cached += next.request.Bytes()
			c.logged += next.request.Bytes()
			c.calls = append(c.calls, next)
			if c.begun > 0 && e.Number <= c.sealed {
				c.admitLocked(next)
				c.checkMethodsLocked(next)
			}
		} else if err := c.takeRecordLocked(&e); err != nil {
			return fmt.Errorf("event %d: %w", e.Number, err)
		}
		c.read = e.Number
	}
	for i, _ := c.findLocked(c.evicted + 1); c.cached > maxCachedBytes; i++ {
		old := c.calls[i]
		c.cached -= old.request.Bytes()
		old.request, c.evicted = nil, old.number
	}
	c.notifyLocked()
	return nil
}

func (c *conductor) takeRecordLocked(e *fsm.Event) error {
	switch kind, rest := recordKind(e.Data[0]), e.Data[1:]; {
	case isStatePart(e.Data):
		atLeast := c.writing
		if c.state != nil {
			atLeast = max(atLeast, c.state.through)
		}
		if c.begun > 0 {
			atLeast++ // the saver has its own checkpoints already
		}
		state, err := c.parts.add(e.Data, atLeast)
		if state != nil {
			c.adoptLocked(state)
		}
		return err
	case kind == recordBegin:
		d := newReader(rest)
		id := d.Uint()
		if err := d.Err(); err != nil {
			return fmt.Errorf("conductor: record: %w", err)
		}
		c.writerID = id
		if c.writerID == c.id && c.begun == 0 {
			c.beginLocked(e.Number)
		}
	case kind == recordSkip:
		return c.takeSkipLocked(rest)
	case kind == recordReset:
		for _, m := range c.members {
			if m.uri.String() == string(rest) {
				m.resetLocked("it may have got a call from a node that does not lead any more")
			}
		}
	case kind.isControl(), kind >= 10 && kind <= 14: // the latter are those of primary mode
	default:
		return fmt.Errorf("a record of kind %d: %w", kind, versions.ErrNewer)
	}
	return nil
}

// beginLocked decides which of the earlier calls run, now that the last checkpoint of the earlier
// leaders is known.
func (c *conductor) beginLocked(number uint64) {
	c.begun, c.keys = number, c.state.results.clone()
	for _, old := range c.calls {
		if old.number > c.state.through {
			c.admitLocked(old)
		} else {
			c.recallLocked(old)
		}
	}
}

// adoptLocked takes a checkpoint that is in the log, and forgets calls that nobody needs any more.
func (c *conductor) adoptLocked(state *savedState) {
	if c.state != nil && state.through < c.state.through {
		return
	}
	c.state, c.survived = state, max(c.survived, state.through)
	obsolete := state.through
	for _, m := range c.members {
		if m.conn != nil {
			obsolete = min(obsolete, max(m.sent, c.evicted))
		}
	}
	n, _ := c.findLocked(obsolete + 1)
	if n = min(n, len(c.calls)-minCachedCalls); n <= 0 {
		return
	}
	for _, old := range c.calls[:n] {
		if old.request != nil {
			c.cached -= old.request.Bytes()
			old.request = nil
		}
	}
	c.dropped, c.calls = c.calls[n-1].number, slices.Clone(c.calls[n:])
}

// findLocked returns where the first call with that number or a later one is, and whether it has
// that number.
func (c *conductor) findLocked(number uint64) (int, bool) {
	return slices.BinarySearchFunc(c.calls, number, func(c *call, number uint64) int { return cmp.Compare(c.number, number) })
}

// load reads the requests of jobs from the log, where they are no longer in memory.
func (c *conductor) load(ctx context.Context, work []job) (err error) {
	var events []fsm.Event
	for i, j := range work {
		if j.request != nil {
			continue
		}
		for len(events) > 0 && events[0].Number < j.call.number {
			events = events[1:]
		}
		if len(events) == 0 {
			if events, err = c.cluster.ReadEvents(ctx, topicOf(c.object), j.call.number, readBytes); err != nil {
				return err
			}
		}
		if len(events) == 0 || events[0].Number != j.call.number {
			return errTooSlow // a checkpoint has replaced the call
		}
		if work[i].request, err = pipeline.ParseRequest(events[0].Data[1:]); err != nil {
			return err
		}
	}
	return nil
}
