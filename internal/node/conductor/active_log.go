package conductor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/versions"
)

const (
	readBytes = 1 << 20 // size of one read of the log

	// minCachedCalls is the minimum number of calls that stay in memory although a checkpoint
	// covers them: other nodes may still request their replies.
	minCachedCalls = 1024
	// maxCachedBytes bounds the requests in memory, and separately the replies.  Evicted requests
	// are read from the log again, so the engine keeps reading however long ago the last
	// checkpoint was.
	maxCachedBytes = 16 << 20
)

var errTooSlow = errors.New("it was too slow")

// readLog reads the log up to its present end.
func (c *active) readLog() error {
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

// take applies events of the log, and evicts the oldest requests if the cache is full.
func (c *active) take(events []fsm.Event) (err error) {
	calls := make([]*activeCall, len(events))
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

func (c *active) takeRecordLocked(e *fsm.Event) error {
	switch kind, rest := recordKind(e.Data[0]), e.Data[1:]; {
	case isStatePart(e.Data):
		atLeast := c.writing
		if c.state != nil {
			atLeast = max(atLeast, c.state.through)
		}
		if c.begun > 0 {
			atLeast++ // the saver has adopted its own checkpoints already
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
				m.resetLocked("it may have got a call from a former leader")
			}
		}
	case kind.isControl(), kind == recordChunk, kind == recordCommitPart, kind >= 10 && kind <= 14: // 10 to 14 are reserved for primary mode
	default:
		return fmt.Errorf("a record of kind %d: %w", kind, versions.ErrNewer)
	}
	return nil
}

// beginLocked deduplicates the calls before this engine's begin record, now that the last
// checkpoint of earlier leaders is known.
func (c *active) beginLocked(number uint64) {
	c.begun, c.keys = number, c.state.results.clone()
	for _, old := range c.calls {
		if old.number > c.state.through {
			c.admitLocked(old)
		} else {
			c.recallLocked(old)
		}
	}
}

// adoptLocked makes a committed checkpoint the current one, and releases the calls that no member
// needs any more.
func (c *active) adoptLocked(state *savedState) {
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
	n = min(n, len(c.calls)-minCachedCalls)
	if n <= 0 {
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

// findLocked returns the index of the first call with at least the given number, and whether it has
// exactly that number.
func (c *active) findLocked(number uint64) (int, bool) {
	return slices.BinarySearchFunc(c.calls, number, func(c *activeCall, number uint64) int { return cmp.Compare(c.number, number) })
}

// load reads the evicted requests of jobs from the log.
func (c *active) load(ctx context.Context, work []job) (err error) {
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
			return errTooSlow // the call was purged after a checkpoint
		}
		if work[i].request, err = pipeline.ParseRequest(events[0].Data[1:]); err != nil {
			return err
		}
	}
	return nil
}
