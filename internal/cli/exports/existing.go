package exports

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// likeness says how a group that exists compares with its row in the file.
type likeness int

const (
	different  likeness = iota
	complete            // the group has all that the row would give it
	unfinished          // the group is as an interrupted import of the row leaves it, apart from members with leases
)

// existingGroup is a group that was there before the import.
type existingGroup struct {
	tags      []string
	isPrimary bool // the group is active/standby
	members   map[string]naming.MemberHealth
}

// reduceToMissing takes out of a group's row what the cluster has already, or refuses the row.
func (i *importer) reduceToMissing(ctx context.Context, c *naming.Client, r *exportRow) error {
	if _, isGroup := i.oldGroups[r.Name]; !isGroup {
		i.refuseIfName(ctx, c, r.Name)
		return nil
	}
	g, err := i.readGroup(ctx, c, r.Name)
	if errors.Is(err, naming.ErrUnknownName) {
		return nil // the group has ended since it was listed
	}
	if err != nil {
		return err
	}
	switch result, missing := i.compare(g, r); result {
	case complete:
		r.Members, r.Tags = nil, nil
	case unfinished:
		r.Members, r.Tags = missing, g.withContracts(r.Tags)
	case different:
		i.refuse(r.Name, "a group with other members, other tags or another style")
	}
	return nil
}

// refuseIfName refuses a group whose name is taken by a plain name.
func (i *importer) refuseIfName(ctx context.Context, c *naming.Client, name string) {
	old, wasListed := i.oldNames[name]
	if !wasListed {
		return
	}
	// It may have been a group that ended between the list of names and the list of groups.
	if _, err := c.Lookup(ctx, name); !errors.Is(err, naming.ErrUnknownName) {
		i.refuse(name, "registered as "+old.URI.String())
	}
}

// refuseJoiners refuses the names whose tags would change a group that is left alone, and returns the rest.
func (i *importer) refuseJoiners(entries []naming.Entry) []naming.Entry {
	return slices.DeleteFunc(entries, func(e naming.Entry) bool {
		for _, tag := range e.Tags {
			if group, ok := fsm.GroupOfTag(tag); ok && i.leftAlone[group] {
				i.refuse(e.Name, "not registered, since it would join a group that is left alone")
				return true
			}
		}
		return false
	})
}

// primaryGroups returns the groups for which a row or an existing name asks for the style active/standby.
func primaryGroups(rows []exportRow, names map[string]naming.Entry) map[string]bool {
	groups := map[string]bool{}
	addTagged := func(tags []string) {
		for _, tag := range tags {
			if group, ok := fsm.GroupOfTag(tag); ok && strings.HasSuffix(tag, group+":primary") {
				groups[group] = true
			}
		}
	}
	for _, e := range names {
		addTagged(e.Tags)
	}
	for _, r := range rows {
		addTagged(r.Tags)
		if slices.ContainsFunc(r.Members, func(m exportMember) bool { return m.Primary }) {
			groups[r.Name] = true
		}
	}
	return groups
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
// An import adds the members of the row, and the names whose tags make them members.  It sets the
// group's tags last.  Servers with leases may join at any time.  A group in any other state is somebody
// else's work.
func (i *importer) compare(g existingGroup, r *exportRow) (likeness, []exportMember) {
	var missing []exportMember
	joined := map[string]bool{}
	for _, m := range r.Members {
		if m.Lease != "" {
			continue
		}
		uri, _ := env.ParseURI(m.URI) // parseRow has checked it
		old, exists := g.members[cmp.Or(m.Member, uri.String())]
		if !exists {
			missing = append(missing, m)
			continue
		}
		isSame := old.URI == uri.String() && old.Zone == m.Zone && old.Weight == max(m.Weight, 1)
		changesStyle := m.Primary && !g.isPrimary
		if !isSame || changesStyle {
			return different, nil
		}
		joined[old.ID] = true
	}
	others := map[string]bool{}
	for id := range g.members {
		if !joined[id] && !i.fileNames[id] {
			others[id] = true
		}
	}
	hasOtherStyle := g.isPrimary && len(joined) > 0 && !i.primaryGroups[r.Name]
	hasAll := len(missing) == 0 && (len(r.Tags) == 0 || sameTags(g.tags, r.Tags))
	isNotInRow := func(tag string) bool { return !slices.Contains(r.Tags, tag) }
	losesTags := len(r.Tags) > 0 && slices.ContainsFunc(ownTags(g.tags), isNotInRow)
	switch {
	case len(g.tags) == 0 && len(others) == 0 && !hasOtherStyle:
		return unfinished, missing
	case hasAll && !hasOtherStyle:
		return complete, nil
	case len(others) > 0 && !losesTags && i.haveLeases(r, others):
		return unfinished, missing
	}
	return different, nil
}

// haveLeases reports whether all these members of a row's group have leases.
func (i *importer) haveLeases(r *exportRow, ids map[string]bool) bool {
	b, err := i.state()
	if err != nil {
		// An import needs no right to read the state.  The row then shows whether such members are expected.
		return r.leasedMembers() > 0
	}
	g, exists := b.View.Group(r.Name)
	return !exists || !slices.ContainsFunc(g.Members, func(m fsm.Member) bool {
		lease := m.Lease
		if e, isName := b.View.Entry(m.ID); isName && m.ByTag {
			lease = e.Lease
		}
		return ids[m.ID] && lease == ""
	})
}

// withContracts returns the tags to set for a row.  The contracts of running servers win over the file's.
func (g existingGroup) withContracts(tags []string) []string {
	contracts := slices.DeleteFunc(slices.Clone(g.tags), func(tag string) bool { return !naming.IsContractTag(tag) })
	if len(tags) == 0 || len(contracts) == 0 {
		return tags
	}
	return append(ownTags(tags), contracts...)
}

// ownTags returns the tags sorted and each once, without contracts, which the members of a group set.
func ownTags(tags []string) []string {
	sorted := slices.Sorted(slices.Values(tags))
	return slices.DeleteFunc(slices.Compact(sorted), naming.IsContractTag)
}

func sameTags(a, b []string) bool { return slices.Equal(ownTags(a), ownTags(b)) }
