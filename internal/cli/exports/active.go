package exports

import (
	"slices"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// The member that joins an active/standby group first becomes its active one.  So an export lists the
// active member before the standbys, and an import lets the first member in the file join first.

// activeFirst returns the members of a group by id, except that an active one comes first.
func activeFirst(g fsm.Group) []fsm.Member {
	active, hasActive := g.Primary()
	if !hasActive {
		return g.Members
	}
	standbys := slices.DeleteFunc(slices.Clone(g.Members), func(m fsm.Member) bool { return m.ID == active.ID })
	return append([]fsm.Member{active}, standbys...)
}

// standbyNames returns the names that their tags make a standby of some group, and active in none.
func standbyNames(v *fsm.View) map[string]bool {
	isStandby, isActive := map[string]bool{}, map[string]bool{}
	for g := range v.Groups("") {
		active, hasActive := g.Primary()
		for _, m := range g.Members {
			if hasActive && m.ByTag {
				isActive[m.ID] = isActive[m.ID] || m.ID == active.ID
				isStandby[m.ID] = !isActive[m.ID]
			}
		}
	}
	return isStandby
}

// splitOffStandbys separates the entries that follow another member in the file, in each active/standby
// group that they join.
func (i *importer) splitOffStandbys(entries []naming.Entry, rows []exportRow) (others, standbys []naming.Entry) {
	first := map[string]string{} // for each group, the name of the row that has its first member
	for _, r := range slices.Backward(rows) {
		if len(r.Members) > r.leasedMembers() {
			first[r.Name] = r.Name
		}
		if i.fileNames[r.Name] {
			for _, group := range i.primaryGroupsOf(r.Tags) {
				first[group] = r.Name
			}
		}
	}
	isStandby := map[string]bool{} // Further lines of such a name must stay behind it, since the last one counts.
	for _, e := range entries {
		groups := i.primaryGroupsOf(e.Tags)
		isActive := slices.ContainsFunc(groups, func(group string) bool { return first[group] == e.Name })
		if isStandby[e.Name] || (len(groups) > 0 && !isActive) {
			isStandby[e.Name] = true
			standbys = append(standbys, e)
		} else {
			others = append(others, e)
		}
	}
	return others, standbys
}

// primaryGroupsOf returns the active/standby groups that a name with these tags joins.
func (i *importer) primaryGroupsOf(tags []string) (groups []string) {
	for _, tag := range tags {
		if group, ok := fsm.GroupOfTag(tag); ok && i.primaryGroups[group] {
			groups = append(groups, group)
		}
	}
	return groups
}
