package fsm

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"
)

// Bounds of the history.  They are part of the state machine: whoever changes one changes what a
// log means.
const (
	historyLength = 50_000 // changes
	historyAge    = int64(30 * 24 * time.Hour)
)

// ErrForgotten says that the history does not go back that far.
var ErrForgotten = errors.New("fsm: the history does not go back that far")

// Since returns the changes of names, groups and locks after a revision, in their order.  It
// returns them only if none of them is missing.  The error is [ErrForgotten] otherwise: read the
// state then, and go on from [View.Revision].
//
// The latest 50,000 changes are kept, for 30 days at most.
func (v *View) Since(revision uint64) ([]Change, error) {
	if v.format == 0 || revision < v.history.floor {
		return nil, fmt.Errorf("%w: it begins after revision %d, want %d", ErrForgotten, v.history.floor, revision)
	}
	changes := v.history.changes
	i, _ := slices.BinarySearchFunc(changes, revision+1, func(c Change, revision uint64) int {
		return cmp.Compare(c.Revision, revision)
	})
	return slices.Clip(changes[i:]), nil
}

// Oldest returns the lowest revision that Since and At take.
func (v *View) Oldest() uint64 { return v.history.floor }

// At returns the names and groups as they were at a revision, in a view that has nothing else.  The
// Version of a group that has changed since is 0.  The error is [ErrForgotten] if the history does
// not go back that far, and another one if the revision is still to come.
func (v *View) At(revision uint64) (*View, error) {
	if revision > v.revision {
		return nil, fmt.Errorf("fsm: revision %d is still to come: the latest is %d", revision, v.revision)
	}
	changes, err := v.Since(revision)
	if err != nil {
		return nil, err
	}
	past := &View{revision: revision, clusterID: v.clusterID, time: v.time, entries: v.entries, groups: v.groups}
	for _, c := range slices.Backward(changes) {
		past.undo(&c)
		past.time = c.Time
	}
	return past, nil
}

// undo takes a change back, of which all later ones are taken back already.
func (v *View) undo(c *Change) {
	switch c.Kind {
	case ChangeNameSet, ChangeNameRemoved:
		v.putEntry(c.Name, c.OldEntry)
	case ChangeNameTags:
		if g, ok := v.groups.get(c.Name); ok {
			old := *g
			old.Tags = c.OldEntry.Tags
			v.groups = v.groups.put(c.Name, &old)
			return
		}
		v.putEntry(c.Name, c.OldEntry)
	case ChangeMemberJoined, ChangeMemberHealth:
		v.putMember(c, c.Member.ID)
	case ChangeMemberLeft:
		v.putMember(c, c.OldMember.ID)
	}
}

func (v *View) putEntry(name string, e *Entry) {
	if e == nil {
		v.entries = v.entries.remove(name)
	} else {
		v.entries = v.entries.put(name, e)
	}
}

// putMember puts c.OldMember in the place of the member with that id.  If c ended the group, its
// tags are in c.OldEntry.
func (v *View) putMember(c *Change, id string) {
	g := Group{Name: c.Name}
	if old, ok := v.groups.get(c.Name); ok {
		g = *old
	} else if c.OldEntry != nil {
		g.Tags, g.Created = c.OldEntry.Tags, c.OldEntry.Created
	}
	g.Version = 0
	i, found := g.find(id)
	members := append(make([]Member, 0, len(g.Members)+1), g.Members[:i]...)
	if c.OldMember != nil {
		members = append(members, *c.OldMember)
	}
	if found {
		i++
	}
	if g.Members = append(members, g.Members[i:]...); len(g.Members) == 0 {
		v.groups = v.groups.remove(c.Name)
		return
	}
	v.groups = v.groups.put(c.Name, &g)
}
