package fsm

import "iter"

// Subject is a part of the state that a reader can watch, see [State.Announce].
type Subject struct {
	Kind  SubjectKind
	Name  string
	Lease string // only for AboutClaim
}

// SubjectKind says what the name of a [Subject] stands for.
type SubjectKind uint8

// The kinds of subjects.
const (
	// AboutName is the entry, the group, the expired group and the lock's holder with that name.
	AboutName SubjectKind = iota + 1
	// AboutPrefix is AboutName for all names with that prefix.  It is never announced itself, only
	// the individual names are.
	AboutPrefix
	// AboutTag is the entries and groups that have, get or lose that tag.
	AboutTag
	// AboutClaim is whether a lease's claim of that lock has acquired it, or has ended.
	AboutClaim
	// AboutTopic is whether that topic exists.  Its events and cursors do not count.
	AboutTopic
	// AboutNodes is the list of nodes.  It has no name.
	AboutNodes
	// AboutHistory changes whenever the history has grown by a tenth of its capacity.  It has no
	// name.  A reader of [View.Since] needs it, or its revision might be forgotten while it waits.
	AboutHistory
	// AboutAll is announced for a restored snapshot, which concerns every reader.
	AboutAll
)

// Announce has f called with the subjects that each log entry or restored snapshot has changed, some
// of them more than once.  The sequence is valid only during the call, and costs nothing unless it is
// read.  The rules of [State.Observe] apply.
func (s *State) Announce(f func(changed iter.Seq[Subject])) { s.announce = f }

// announceEntry announces the subjects of a log entry whose view has been published.
func (s *State) announceEntry(t *txn) {
	s.recorded += t.recorded
	if s.recorded >= historyLength/10 {
		s.recorded = 0
		t.touch(Subject{Kind: AboutHistory})
	}
	s.announce(t.subjects)
}

// touch records a changed subject for which there is no [Change].
func (t *txn) touch(s Subject) { t.touched = append(t.touched, s) }

// subjects yields what the log entry has changed.
func (t *txn) subjects(yield func(Subject) bool) {
	for _, s := range t.touched {
		if !yield(s) {
			return
		}
	}
	var subjects []Subject
	for i := range *t.changes {
		subjects = t.appendSubjects(subjects[:0], &(*t.changes)[i])
		for _, s := range subjects {
			if !yield(s) {
				return
			}
		}
	}
}

func (t *txn) appendSubjects(subjects []Subject, c *Change) []Subject {
	if c.Kind == ChangeNodeSet || c.Kind == ChangeNodeRemoved {
		return append(subjects, Subject{Kind: AboutNodes})
	}
	if !c.Kind.isRecorded() {
		return subjects
	}
	if c.Entry != nil {
		subjects = appendTagSubjects(subjects, c.Entry.Tags)
	}
	if c.OldEntry != nil {
		subjects = appendTagSubjects(subjects, c.OldEntry.Tags)
	}
	if c.Member != nil || c.OldMember != nil {
		// If the group has lost a tag later in the same log entry, that change has the old tags.
		g, _ := t.Group(c.Name)
		subjects = appendTagSubjects(subjects, g.Tags)
	}
	return append(subjects, Subject{Kind: AboutName, Name: c.Name})
}

func appendTagSubjects(subjects []Subject, tags []string) []Subject {
	for _, tag := range tags {
		subjects = append(subjects, Subject{Kind: AboutTag, Name: tag})
	}
	return subjects
}
