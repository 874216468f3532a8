package fsm

import (
	"cmp"
	"slices"
	"strings"
)

// Entry is a name and what is registered under it.
type Entry struct {
	Name     string
	URI      string
	Tags     []string // sorted, without duplicates
	Created  uint64   // revision of the first registration
	Modified uint64   // revision of the last change
	Lease    string   // id of the entry's lease; empty if it stays until it is removed
}

func (e *Entry) equals(o *Entry) bool {
	return e.Name == o.Name && e.URI == o.URI && slices.Equal(e.Tags, o.Tags) &&
		e.Created == o.Created && e.Modified == o.Modified && e.Lease == o.Lease
}

// Group is an object group: several servers behind one name (FT-CORBA).  It ends when its last
// member leaves, or when an entry with its name is registered.
type Group struct {
	Name    string
	Tags    []string // sorted, without duplicates
	Members []Member // sorted by id
	Created uint64   // revision at which the group was created
	Version uint64   // revision of the last change of the members or their health, but not of the tags
}

// Member is a server of a group.
type Member struct {
	ID     string
	URI    string
	Zone   string
	Weight int // 0 means 1
	// ByTag means that the member was created by the tag "group:NAME" on the entry whose name is ID.
	// The member leaves when that entry is removed.  An explicit join clears ByTag.
	ByTag bool
	// Primary requests active/standby for the group, see [Group.Primary].
	Primary bool
	Lease   string // id of the member's lease; empty if it has none, or was made by an entry's tag
	Health  Health
	Reason  string // reason of the last verdict
	Since   int64  // time of the last verdict, or of joining, in nanoseconds since 1970
	// Joined identifies the member's incarnation.  It is the revision of the last join that changed
	// the member or cleared a verdict.  Verdicts about an earlier incarnation are ignored.
	Joined uint64
	// AliveSince is the revision since which the member has been continuously alive.  A suspect
	// keeps the value from before the verdict.
	AliveSince uint64
	// Problem is why the member's own health check fails, or empty.  It outlasts a verdict of death and a
	// drain, after which the member is unready again.  The history may lack it.
	Problem string
}

// Primary returns the active member, if any member of the group requests active/standby.  It is the
// member that has been alive for longest.  So it changes only when the primary dies or leaves, and a
// member that returns becomes a standby.  If no member is alive, the order of preference is unready,
// drained, dead, and among equals the one that was alive last.
//
// AliveSince of the primary is no fencing token: members that one command marks alive have the same
// value, so it need not grow with a change of primary.
func (g *Group) Primary() (m Member, ok bool) {
	if !slices.ContainsFunc(g.Members, func(m Member) bool { return m.Primary }) {
		return Member{}, false
	}
	return slices.MinFunc(g.Members, func(a, b Member) int {
		if a.Health == Suspect && b.Health == Suspect {
			return cmp.Or(cmp.Compare(a.rank(), b.rank()), cmp.Compare(b.Since, a.Since))
		}
		return cmp.Or(cmp.Compare(a.Health, b.Health), cmp.Compare(a.AliveSince, b.AliveSince))
	}), true
}

// Health is the result of a member's health checks.
type Health uint8

// The states of health.
const (
	Alive   Health = 0
	Suspect Health = 1
)

// UnreadyPrefix begins the reason of a suspect that runs, but reports that its own health check fails.
// It is the only sign of that in stored data and for the previous release, so it must not change.
const UnreadyPrefix = "unready: "

// IsUnready reports whether the member is suspect by its own report.
func (m Member) IsUnready() bool {
	return m.Health == Suspect && strings.HasPrefix(m.Reason, UnreadyPrefix)
}

// IsStandby reports whether the member is a healthy replica of a Go object that waits for another build
// to stop.  Such a member is unready, so that it gets no calls.  Its reason has its build and an offset.
// [KindDrainMember] depends on this test, so it must not change.
func (m Member) IsStandby() bool {
	rest, hasPrefix := strings.CutPrefix(m.Reason, UnreadyPrefix+"standby ")
	build, offset, _ := strings.Cut(rest, " ")
	isOffset := offset != "" && strings.Trim(offset, "0123456789") == ""
	return m.IsUnready() && hasPrefix && build != "" && isOffset
}

// IsHealthy reports whether the member is alive or a standby.
func (m Member) IsHealthy() bool { return m.Health == Alive || m.IsStandby() }

// IsDead reports whether the member is suspect because the nodes cannot reach it.
func (m Member) IsDead() bool { return m.Health == Suspect && !m.IsUnready() && !m.IsDrained() }

// rank orders members by their fitness for calls: 0 is alive, 1 unready, 2 drained and 3 dead.
func (m Member) rank() int {
	return slices.Index([]bool{m.Health == Alive, m.IsUnready(), m.IsDrained(), true}, true)
}

// Verdict changes the health of one member.
type Verdict struct {
	Group, Member string
	Joined        uint64 // the incarnation that the verdict is about, see [Member].Joined
	Health        Health
	Reason        string
}

func (m *Member) sameServer(o *Member) bool {
	return m.URI == o.URI && m.Zone == o.Zone && m.Weight == o.Weight &&
		m.ByTag == o.ByTag && m.Primary == o.Primary && m.Lease == o.Lease
}

// needs reports whether member i must stay.  Without it the group would end, or no member would
// request a primary any more and all would become active at once.
func (g *Group) needs(i int) bool {
	others := slices.Concat(g.Members[:i], g.Members[i+1:])
	isPrimary := func(m Member) bool { return m.Primary }
	return len(others) == 0 || (g.Members[i].Primary && !slices.ContainsFunc(others, isPrimary))
}

// find returns the index of the member with that id, or the index at which to insert it.
func (g *Group) find(id string) (int, bool) {
	return slices.BinarySearchFunc(g.Members, id, func(m Member, id string) int {
		return strings.Compare(m.ID, id)
	})
}

// normalTags returns a sorted copy without duplicates, or nil if there are no tags.
func normalTags(tags []string) []string {
	if len(tags) == 0 {
		return nil
	}
	tags = slices.Clone(tags)
	slices.Sort(tags)
	return slices.Compact(tags)
}

// groupsOf returns the names of the groups in tags, sorted and each once.
func groupsOf(tags []string) []string {
	var groups []string
	for _, tag := range tags {
		if name, ok := GroupOfTag(tag); ok {
			groups = append(groups, name)
		}
	}
	return normalTags(groups)
}

// GroupOfTag returns the group that a tag makes its entry a member of.  It returns false for other
// tags.
func GroupOfTag(tag string) (group string, ok bool) {
	group, ok = strings.CutPrefix(tag, groupTag)
	group = strings.TrimSuffix(group, primarySuffix)
	return group, ok && group != ""
}

// asksForPrimary reports whether the tags request active/standby for the group.
func asksForPrimary(tags []string, group string) bool {
	return slices.Contains(tags, groupTag+group+primarySuffix)
}

func withoutGroups(tags []string) []string {
	return slices.DeleteFunc(slices.Clone(tags), func(tag string) bool {
		return strings.HasPrefix(tag, groupTag)
	})
}

// missing returns the strings of a that are not in b.  Both must be sorted.
func missing(a, b []string) []string {
	return slices.DeleteFunc(slices.Clone(a), func(s string) bool {
		_, ok := slices.BinarySearch(b, s)
		return ok
	})
}

// asEntry returns the group as the [Entry] that represents it in a [Change].
func (g *Group) asEntry() *Entry {
	return &Entry{Name: g.Name, Tags: g.Tags, Created: g.Created, Modified: g.Version}
}
