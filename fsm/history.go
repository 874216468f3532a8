package fsm

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"
)

// Bounds of the history.  They are part of the state machine: changing one changes the meaning of
// existing logs.
const (
	historyLength = 50_000 // the most changes that are kept
	historyAge    = int64(30 * 24 * time.Hour)
)

// ErrForgotten means that the requested revision was compacted out of the history.
var ErrForgotten = errors.New("fsm: the history does not go back that far")

// Since returns the changes of names, groups and locks after a revision, in order.  If any of them
// is no longer in the history, the error is [ErrForgotten]: read the state instead, and continue
// from [View.Revision].
//
// The history retains the latest 50,000 changes, for at most 30 days.  It has no limit in bytes, so
// each version of a name's tags takes memory on every node until then.
func (v *View) Since(revision uint64) ([]Change, error) {
	// Stored data: a state of format 0 has no history.
	if v.format == 0 || revision < v.history.floor {
		return nil, fmt.Errorf("%w: it begins after revision %d, want %d", ErrForgotten, v.history.floor, revision)
	}
	changes := v.history.changes
	i, _ := slices.BinarySearchFunc(changes, revision+1, func(c Change, revision uint64) int {
		return cmp.Compare(c.Revision, revision)
	})
	return slices.Clip(changes[i:]), nil
}

// Oldest returns the lowest revision that Since and At accept.
func (v *View) Oldest() uint64 { return v.history.floor }

// At returns a view of only the names and groups, as of a revision.  The Version of a group that has
// changed since is 0.  The error is [ErrForgotten] if the history does not go back that far.  A
// revision in the future is a different error.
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

// undo reverts a change.  All later ones must have been reverted.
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
	g.Members = append(members, g.Members[i:]...)
	if len(g.Members) == 0 {
		v.groups = v.groups.remove(c.Name)
		return
	}
	v.groups = v.groups.put(c.Name, &g)
}
