package exports

import (
	"cmp"
	"context"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/naming"
)

// likeness says how a group that exists compares with its row in the file.
type likeness int

const (
	different  likeness = iota
	complete            // the group has all that the row would give it
	unfinished          // the group is as an interrupted import of the row leaves it
)

// existingGroup is a group that was there before the import.
type existingGroup struct {
	tags      []string
	isPrimary bool // the group is active/standby
	members   map[string]naming.MemberHealth
}

// readGroup returns a group that is in i.oldGroups.
func (i *importer) readGroup(ctx context.Context, c *naming.Client, name string) (existingGroup, error) {
	g := existingGroup{i.oldNames[name].Tags, i.oldGroups[name].Primary, map[string]naming.MemberHealth{}}
	members, err := c.Members(ctx, name)
	for _, m := range members {
		g.members[m.ID] = m
	}
	return g, err
}

// compare compares a group with its row.  For an unfinished group it also returns the members that
// have yet to join.
//
// An import registers the names first, whose tags may make them members.  Then it joins the members of
// the row in their order, and sets the tags last.  A group in any other state is somebody else's work.
func (i *importer) compare(g existingGroup, r exportRow) (likeness, []exportMember) {
	var missing []exportMember
	joined := map[string]bool{}
	for _, m := range r.Members {
		if m.Lease != "" {
			continue
		}
		uri, _ := i.URI(m.URI) // parseRow has checked it
		old, exists := g.members[cmp.Or(m.Member, uri.String())]
		if !exists {
			missing = append(missing, m)
			continue
		}
		isSame := old.URI == uri.String() && old.Zone == m.Zone && old.Weight == max(m.Weight, 1)
		changesStyle := m.Primary && !g.isPrimary
		followsGap := len(missing) > 0
		if !isSame || changesStyle || followsGap {
			return different, nil
		}
		joined[old.ID] = true
	}
	hasOthers := false
	for id := range g.members {
		hasOthers = hasOthers || (!joined[id] && !i.fileNames[id])
	}
	switch {
	case len(g.tags) == 0 && !hasOthers:
		return unfinished, missing
	case len(missing) == 0 && (len(r.Tags) == 0 || sameTags(g.tags, r.Tags)):
		return complete, nil
	}
	return different, nil
}

// sameTags compares tags in any order, without contracts, which the members of a group set.
func sameTags(a, b []string) bool {
	own := func(tags []string) []string {
		return slices.DeleteFunc(slices.Sorted(slices.Values(tags)), naming.IsContractTag)
	}
	return slices.Equal(own(a), own(b))
}
