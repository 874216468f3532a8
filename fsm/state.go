package fsm

import (
	"bufio"
	"fmt"
	"hash/crc32"
	"io"
	"iter"
	"slices"
	"sync"
	"sync/atomic"
)

// State is the state machine.  One goroutine calls Apply and Restore.  Any goroutine may call View.
//
// A view that a reader has is never changed, so a log entry copies the tree nodes that it changes
// (copy-on-write).  Those copies and their garbage are a tenth of what a registration costs a
// cluster.  But often there is no reader for hundreds of entries in a row.  An entry then changes
// in place the tree nodes that its predecessors made; see [State.begin].
type State struct {
	observer func(changes []Change) // nil if nobody observes
	store    func(writes []Write)   // nil if nobody keeps events
	edits    uint64                 // the edit mark of the latest log entry, see tree
	unread   int                    // number of consecutive views without a reader
	tags     *tagCache
	room     []Command // empty; reused for the commands of each entry, which are large
	events   []byte    // empty; reused for the events of each entry

	announce func(changed iter.Seq[Subject]) // nil if nobody waits
	recorded int                             // changes added to the history since AboutHistory was announced

	mu     sync.Mutex           // held to set latest or lent, and while latest is changed in place
	latest *View                // replaced as a whole, once per log entry
	lent   atomic.Pointer[View] // equals latest once a reader has it, and is nil before
}

// leastUnread is how many consecutive views must have had no reader before an entry changes one in
// place.  So frequent readers never wait.
const leastUnread = 4

// quickNames is how many names an entry may register in place.  That takes a few milliseconds.
const quickNames = 1000

// keepCommands bounds the capacity of State.room.
const keepCommands = 1024

// keepEventBytes bounds the capacity of State.events.  It is enough for an event of 1 MiB.
const keepEventBytes = 2 << 20

// New returns the empty state.
func New() *State {
	return &State{edits: editBuild, tags: new(tagCache), latest: &View{}}
}

// Apply runs the commands of one log entry, and returns their results in the same order.  An error
// is fatal for this node: [ErrCorrupt] or [ErrUnknownCommand].  The state is then unchanged.
//
// The caller must pass each entry once and in order.  Apply records index but does not check it,
// since a cluster that is restored from a backup restarts its indexes.
func (s *State) Apply(index uint64, entry []byte) ([]Result, error) {
	commands, err := decodeEntry(s.room, entry)
	if err != nil {
		return nil, fmt.Errorf("fsm: apply entry %d: %w", index, err)
	}
	if cap(commands) <= keepCommands {
		s.room = commands[:0]
		defer clear(commands)
	}
	names := 0    // how many names the entry registers
	plain := true // the entry only registers names, and none of them joins a group
	for i := range commands {
		switch c := &commands[i]; c.Kind {
		case KindRegister:
			names++
			plain = plain && groupsOf(c.Tags) == nil
		case KindRegisterAll:
			names += len(c.Registrations)
			plain = plain && !slices.ContainsFunc(c.Registrations, func(r Registration) bool { return groupsOf(r.Tags) != nil })
		case KindSetFormat:
			if c.Format > Format {
				return nil, fmt.Errorf("fsm: apply entry %d: log format %d, want at most %d: %w",
					index, c.Format, Format, ErrUnknownCommand)
			}
			plain = false
		case KindRemoveMatching:
			return nil, fmt.Errorf("fsm: apply entry %d: command %d: a regular expression in the log: %w",
				index, i, ErrUnknownCommand)
		default:
			plain = false
		}
	}
	inPlace := s.begin(plain && names <= quickNames)
	t := &txn{View: *s.latest, tags: s.tags}
	if s.observer != nil || s.announce != nil {
		t.changes = new(make([]Change, 0, names))
	}
	t.index = index
	t.edit(s.edits)
	results := make([]Result, len(commands))
	for i := range commands {
		appends := commands[i].Kind == KindAppend || commands[i].Kind == KindAppendDelayed
		if appends && t.events == nil {
			t.events = slices.Grow(s.events, len(entry)+64) // mostly enough for all events of the entry
		}
		results[i] = t.command(&commands[i])
	}
	// Clear the edit mark before publishing.  Otherwise code that derives a view, such as View.At,
	// would change shared tree nodes in place.
	t.edit(0)
	if s.store != nil && len(t.writes) > 0 {
		s.store(t.writes)
	}
	if t.events != nil && cap(t.events) <= keepEventBytes {
		s.events = t.events[:0]
	}
	if !inPlace { // for an in-place entry, begin has already locked s.mu
		s.mu.Lock()
	}
	s.publishLocked(&t.View)
	s.mu.Unlock()
	if s.observer != nil && len(*t.changes) > 0 {
		s.observer(*t.changes)
	}
	if s.announce != nil {
		s.announceEntry(t)
	}
	return results, nil
}

// begin sets the edit mark for a log entry.  It returns true, with s.mu held, if the entry reuses
// the previous mark: no reader has a tree node with that mark, and none gets one until the entry
// ends.  So the entry must be quick enough for readers to wait for.
func (s *State) begin(isQuick bool) (inPlace bool) {
	if isQuick && s.unread >= leastUnread {
		s.mu.Lock()
		if s.lent.Load() == nil {
			return true
		}
		s.mu.Unlock()
	}
	s.edits++
	return false
}

func (s *State) publishLocked(v *View) {
	s.unread++
	if s.lent.Swap(nil) != nil {
		s.unread = 0
	}
	s.latest = v
}

// View returns the state as of the last applied entry.  If there was no reader during several
// entries, it may wait for the entry being applied, but only if that registers at most 1,000 plain
// names.
func (s *State) View() *View {
	if v := s.lent.Load(); v != nil {
		return v
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lent.Store(s.latest)
	return s.latest
}

// Peek is View for the goroutine that applies, and does not count as a reader.  The view is valid
// only until the next Apply.
func (s *State) Peek() *View { return s.latest }

// Restore replaces the state with a snapshot that [View.Persist] wrote, after reading and verifying
// all of it.  On error the state is unchanged.  The error wraps [ErrCorrupt], or
// [ErrUnknownCommand] if the snapshot is of a newer version, or is the reader's.  Restore allocates
// by the bytes that it has read, not by the lengths that they declare.
func (s *State) Restore(r io.Reader) error {
	sr := &snapshotReader{r: bufio.NewReaderSize(r, 64<<10), sum: crc32.New(castagnoli), dec: newDecoder(nil), tags: s.tags}
	v := sr.view()
	sr.finish()
	if sr.err != nil {
		return fmt.Errorf("fsm: read snapshot: byte %d: %w", sr.offset, sr.err)
	}
	s.mu.Lock()
	s.publishLocked(v)
	s.mu.Unlock()
	if s.observer != nil {
		s.observer([]Change{{Kind: ChangeRestored, Revision: v.revision, Time: v.time}})
	}
	if s.announce != nil {
		s.announce(slices.Values([]Subject{{Kind: AboutAll}}))
	}
	return nil
}

// Observe has f called with the changes of each log entry that has any, in the order of the log.
// The view with the changes can be read by then.  When a snapshot was restored, f gets
// [ChangeRestored] alone.
//
// Call Observe once, before the first Apply or Restore.  The goroutine that applies calls f, so f
// must be quick.  It may keep the slice.
func (s *State) Observe(f func(changes []Change)) { s.observer = f }

// Store has f called with each log entry's writes to the files of topics, before readers can see
// the new state.  After a snapshot is restored, compare the files with [Topic.Segments] instead.
// The rules of [State.Observe] apply, but the next entry reuses the memory of [Write].Data.
func (s *State) Store(f func(writes []Write)) { s.store = f }
