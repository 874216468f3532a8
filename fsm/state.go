package fsm

import (
	"bufio"
	"fmt"
	"hash/crc32"
	"io"
	"sync/atomic"
)

// State is the state machine.  One goroutine calls Apply and Restore.  Any goroutine may call View.
type State struct {
	view     atomic.Pointer[View]   // replaced as a whole, once per log entry
	observer func(changes []Change) // nil if nobody observes
	store    func(writes []Write)   // nil if nobody keeps events
	edits    uint64                 // the mark of the latest log entry, see tree
	tags     *tagCache
	room     []Command // empty; for the commands of the next entry, which take much memory
}

// keepCommands is for how many commands a State keeps room at most.
const keepCommands = 1024

// New returns the empty state.
func New() *State {
	s := &State{edits: editBuild, tags: new(tagCache)}
	s.view.Store(&View{})
	return s
}

// Apply runs the commands of one log entry, and returns their results in the order of the commands.
// An error means that this node cannot go on: [ErrCorrupt] or [ErrUnknownCommand].  The state is
// unchanged then.
//
// The caller must pass each entry once and in order.  Apply keeps index but does not compare it,
// since a cluster that is restored from a backup counts anew.
func (s *State) Apply(index uint64, entry []byte) ([]Result, error) {
	commands, err := decodeEntry(s.room, entry)
	if err != nil {
		return nil, fmt.Errorf("fsm: apply entry %d: %w", index, err)
	}
	if cap(commands) <= keepCommands {
		s.room = commands[:0]
		defer clear(commands)
	}
	names := 0 // that are registered
	for i := range commands {
		if names += len(commands[i].Registrations); commands[i].Kind == KindRegister {
			names++
		}
		if commands[i].Kind == KindRemoveMatching {
			return nil, fmt.Errorf("fsm: apply entry %d: command %d: a regular expression in the log: %w",
				index, i, ErrUnknownCommand)
		}
	}
	t := &txn{View: *s.view.Load(), tags: s.tags}
	if s.observer != nil {
		t.changes = new(make([]Change, 0, names))
	}
	t.index = index
	s.edits++
	t.edit(s.edits)
	results := make([]Result, len(commands))
	for i := range commands {
		if commands[i].Kind == KindAppend && t.events == nil {
			t.events = make([]byte, 0, len(entry)+64) // mostly enough for all events of the entry
		}
		results[i] = t.command(&commands[i])
	}
	t.edit(0) // what readers see is never changed in place, see View.At
	if s.store != nil && len(t.writes) > 0 {
		s.store(t.writes)
	}
	s.view.Store(&t.View)
	if s.observer != nil && len(*t.changes) > 0 {
		s.observer(*t.changes)
	}
	return results, nil
}

// View returns the state as of the last applied entry.
func (s *State) View() *View { return s.view.Load() }

// Restore replaces the state by a snapshot that [View.Persist] wrote, after it has read and checked
// all of it.  On error the state is unchanged.  The error wraps [ErrCorrupt], or
// [ErrUnknownCommand] if the snapshot is of a newer version, or is that of the reader.  Restore
// takes memory for the bytes that r gives, not for those that they claim.
func (s *State) Restore(r io.Reader) error {
	sr := &snapshotReader{r: bufio.NewReaderSize(r, 64<<10), sum: crc32.New(castagnoli), dec: newDecoder(nil), tags: s.tags}
	v := sr.view()
	sr.finish()
	if sr.err != nil {
		return fmt.Errorf("fsm: read snapshot: byte %d: %w", sr.offset, sr.err)
	}
	s.view.Store(v)
	if s.observer != nil {
		s.observer([]Change{{Kind: ChangeRestored, Revision: v.revision, Time: v.time}})
	}
	return nil
}

// Observe has f called with the changes of each log entry that has any, in the order of the log.
// The view with the changes can be read by then.  When a snapshot was restored, f gets
// [ChangeRestored] alone.
//
// Call Observe once, before the first Apply or Restore.  The goroutine that applies calls f, so f
// must be quick.  It may keep the slice.  Without Observe no changes are collected.
func (s *State) Observe(f func(changes []Change)) { s.observer = f }

// Store has f called with what an entry of the log changes in the files of topics, before readers
// can see the state.  After a snapshot was restored, compare the files with [Topic.Segments]
// instead.  The rules of [State.Observe] hold.
func (s *State) Store(f func(writes []Write)) { s.store = f }
