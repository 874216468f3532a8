package fsm

import "slices"

// sharer lets equal values of a snapshot use the same memory.
//
// When the log is applied, one entry serves the state, the change that set it, and the change that
// replaced it.  A snapshot has a copy for each of them.  Without sharing, a node could need many
// times as much memory after a restart as it did before.
//
// A sharer lives only while one snapshot is read, and changes the values that it gets in place.
type sharer struct {
	current *View // the state that is being read; its entries are complete
	texts   tree[string, string]
	lists   tree[uint32, []string] // keyed by hashTags
	entries tree[string, *Entry]   // the entry of each name that the history had last
}

func newSharer(current *View) *sharer {
	s := &sharer{current: current}
	// No view has these trees, so they change in place.
	s.texts.edit, s.lists.edit, s.entries.edit = editBuild, editBuild, editBuild
	return s
}

func (s *sharer) text(texts ...*string) {
	for _, text := range texts {
		if *text == "" {
			continue
		}
		if known, ok := s.texts.get(*text); ok {
			*text = known
		} else {
			s.texts = s.texts.put(*text, *text)
		}
	}
}

// tags returns tags, or an equal list.
func (s *sharer) tags(tags []string) []string {
	if len(tags) == 0 {
		return tags
	}
	hash := hashTags(tags)
	if known, _ := s.lists.get(hash); slices.Equal(known, tags) {
		return known
	}
	s.lists = s.lists.put(hash, tags)
	return tags
}

// groupTags also shares each tag, since a server that joins a group may add its tags to the others.
func (s *sharer) groupTags(tags []string) []string {
	for i := range tags {
		s.text(&tags[i])
	}
	return s.tags(tags)
}

// currentEntry returns the entry that a name has now, or nil, and offers its parts for sharing.  To
// offer those of all entries in advance would take much memory if there are millions.
func (s *sharer) currentEntry(name string) *Entry {
	e, ok := s.current.entries.get(name)
	if ok {
		s.entryParts(e)
	}
	return e
}

func (s *sharer) entryParts(e *Entry) {
	s.text(&e.Name, &e.URI, &e.Lease)
	e.Tags = s.tags(e.Tags)
}

// entry returns e, which may be nil, or an equal entry.
func (s *sharer) entry(e *Entry) *Entry {
	if e == nil {
		return nil
	}
	previous, _ := s.entries.get(e.Name)
	for _, known := range []*Entry{s.currentEntry(e.Name), previous} {
		if known != nil && known.equals(e) {
			return known
		}
	}
	if isGroup := e.URI == ""; isGroup {
		e.Tags = s.groupTags(e.Tags)
	}
	s.entryParts(e)
	s.entries = s.entries.put(e.Name, e)
	return e
}

func (s *sharer) member(m *Member) {
	if m == nil {
		return
	}
	if m.ByTag {
		s.currentEntry(m.ID)
	}
	s.text(&m.ID, &m.URI, &m.Zone, &m.Lease, &m.Reason, &m.Problem)
}

func (s *sharer) claim(c *Claim) {
	if c != nil {
		s.text(&c.Lease, &c.Value, &c.Actor)
	}
}

func (s *sharer) change(c *Change) {
	c.OldEntry = s.entry(c.OldEntry)
	c.Entry = s.entry(c.Entry)
	s.member(c.OldMember)
	s.member(c.Member)
	s.claim(c.OldClaim)
	s.claim(c.Claim)
	s.text(&c.Name, &c.Actor, &c.Reason)
}
