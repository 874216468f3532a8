package conductor

import (
	"fmt"
	"math/rand/v2"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// maxCommitEvents bounds the bytes of the entries that share a command with the record of their commit.
const maxCommitEvents = 512 << 10

// outbox returns the name of the object's outbox, which exists from its first event on.
func (a *assignment) outbox() string { return outboxOf(a.object, a.created) }

// stageLogLocked prepares the commit of a batch's events.  It returns the outbox entries that go
// into the same command as the commit record.  Entries that do not fit there are staged in the
// outbox now.
func (p *primary) stageLogLocked(events []publication) ([]fsm.NewEvent, error) {
	if len(events) == 0 {
		return p.rollBackStagedLogLocked(), nil
	}
	if err := p.createOutbox(); err != nil {
		return nil, err
	}
	var entries []fsm.NewEvent
	size := 0
	flush := func() error {
		p.mayHaveStaged = true
		// The record has no meaning.  It fences the command, and shows whether it has run.
		err := p.addLogLocked(partRecord(recordChunk, rand.Uint64(), nil), p.mayCommitLocked, entries...)
		entries, size = nil, 0
		return err
	}
	for i := range events {
		entry := events[i].entry()
		if size > 0 && size+len(entry.Data)+entryOverhead > maxCommandEvents {
			if err := flush(); err != nil {
				return nil, err
			}
		}
		entries = append(entries, entry)
		size += len(entry.Data) + entryOverhead
	}
	if size > maxCommitEvents {
		if err := flush(); err != nil {
			return nil, err
		}
	}
	return append(entries, commitEntry(len(events))), nil
}

// rollBackStagedLogLocked returns an entry that makes the relay discard the entries that a failed
// commit has staged, or nil if there is no need.  Those entries could otherwise fill the outbox, so
// that no later event would ever come to settle them.
func (p *primary) rollBackStagedLogLocked() []fsm.NewEvent {
	if !p.mayHaveStaged {
		return nil
	}
	t, _ := p.cluster.LocalView().Topic(p.outbox())
	cursor, _ := t.Cursor(relayCursor)
	if cursor.Next == 0 || max(cursor.Next, t.First) > t.Last {
		return nil
	}
	return []fsm.NewEvent{commitEntry(0)}
}

// createOutbox makes sure that the outbox and its cursor exist.
func (p *primary) createOutbox() error {
	t, _ := p.cluster.LocalView().Topic(p.outbox())
	if _, exists := t.Cursor(relayCursor); exists {
		return nil
	}
	for _, c := range []fsm.Command{
		{Kind: fsm.KindPutTopic, Name: p.outbox()},
		{Kind: fsm.KindPutCursor, Name: p.outbox(), Cursor: &fsm.Cursor{Name: relayCursor, Next: 1}},
	} {
		r, err := p.cluster.Apply(p.ctx, c)
		if err != nil {
			return err
		}
		if r.Code != fsm.OK {
			return fmt.Errorf("conductor: create the outbox of %s: code %d", p.object, r.Code)
		}
	}
	return nil
}

// appendCommandLogLocked returns the command that appends a record directly after the last one that the engine has
// read, and entries to the outbox with it.
func (p *primary) appendCommandLogLocked(record []byte, entries []fsm.NewEvent) fsm.Command {
	toLog := fsm.Command{Kind: fsm.KindAppend, Name: topicOf(p.object), Expect: p.next, Events: []fsm.NewEvent{{Data: record}}}
	if len(entries) == 0 {
		return toLog
	}
	toOutbox := fsm.Command{Kind: fsm.KindAppend, Name: p.outbox(), Events: entries}
	return fsm.Command{Kind: fsm.KindTransactTopics, Steps: []fsm.Command{toLog, toOutbox}}
}
