package fsm

import "slices"

func (t *txn) register(c *Command) Code {
	tags := c.Tags
	if len(tags) != 1 {
		tags = normalTags(tags)
	}
	groups := groupsOf(tags)
	asMember := slices.Contains(groups, c.Name)
	isEntry := false
	if c.Safe { // only Safe needs this lookup, which is most of the work
		_, isEntry = t.entries.get(c.Name)
	}
	_, isGroup := t.groups.get(c.Name)
	switch {
	case c.Name == reservedName, isEntry, c.Safe && isGroup && !asMember:
		return AlreadyRegistered
	case t.anyIsEntry(groups):
		return AlreadyRegistered
	case asMember:
		t.registerMember(c, tags, groups)
	default:
		t.registerEntry(c, tags, groups)
	}
	return OK
}

// registerMember serves a server that registers the name of a group that it belongs to.
func (t *txn) registerMember(c *Command, tags, groups []string) {
	for _, g := range groups {
		t.join(g, Member{ID: c.URI, URI: c.URI, Primary: asksForPrimary(tags, g)})
	}
	g, _ := t.groups.get(c.Name)
	t.setGroupTags(g, normalTags(append(withoutGroups(tags), g.Tags...)))
}

func (t *txn) setGroupTags(g *Group, tags []string) {
	if slices.Equal(tags, g.Tags) {
		return
	}
	changed := *g
	changed.Tags = tags
	t.groups = t.groups.put(g.Name, &changed)
	t.note(Change{Kind: ChangeNameTags, Name: g.Name, Entry: changed.asEntry(), OldEntry: g.asEntry()})
}

// registerEntry registers a plain name.
func (t *txn) registerEntry(c *Command, tags, groups []string) {
	t.endGroup(c.Name)
	t.forgetExpired(c.Name)
	e := &Entry{Name: c.Name, URI: c.URI, Tags: t.tags.share(tags), Created: t.revision, Modified: t.revision, Lease: t.lease}
	var old *Entry
	t.entries, old = t.entries.swap(c.Name, e)
	if old != nil {
		e.Created = old.Created
		t.keep(entryOf(c.Name), old.Lease, t.lease)
		t.leaveAll(c.Name, missing(groupsOf(old.Tags), groups))
	} else {
		t.keep(entryOf(c.Name), "", t.lease)
	}
	t.note(Change{Kind: ChangeNameSet, Name: c.Name, Entry: e, OldEntry: old})
	for _, g := range groups {
		t.join(g, Member{ID: c.Name, URI: c.URI, ByTag: true, Primary: asksForPrimary(tags, g)})
	}
}

func (t *txn) setTags(name string, tags []string) Code {
	if g, ok := t.groups.get(name); ok {
		t.setGroupTags(g, normalTags(withoutGroups(tags)))
		return OK
	}
	old, ok := t.entries.get(name)
	if !ok {
		return UnknownName
	}
	joins := groupsOf(missing(tags, old.Tags))
	if t.anyIsEntry(joins) {
		return AlreadyRegistered
	}
	changed := *old
	changed.Tags, changed.Modified = tags, t.revision
	t.entries = t.entries.put(name, &changed)
	t.note(Change{Kind: ChangeNameTags, Name: name, Entry: &changed, OldEntry: old})
	t.leaveAll(name, missing(groupsOf(old.Tags), groupsOf(tags)))
	for _, g := range joins {
		t.join(g, Member{ID: name, URI: old.URI, ByTag: true, Primary: asksForPrimary(tags, g)})
	}
	return OK
}

// anyIsEntry reports whether one of the group names is reserved, or taken by an entry.
func (t *txn) anyIsEntry(groups []string) bool {
	return slices.ContainsFunc(groups, func(name string) bool {
		_, ok := t.entries.get(name)
		return ok || name == reservedName
	})
}

// present returns the names that exist, each once.
func (t *txn) present(names []string) []string {
	return slices.DeleteFunc(normalTags(names), func(name string) bool {
		_, isEntry := t.entries.get(name)
		_, isGroup := t.groups.get(name)
		return !isEntry && !isGroup
	})
}

func (t *txn) prefixed(prefix string) []string {
	var names []string
	for e := range t.Entries(prefix) {
		names = append(names, e.Name)
	}
	for g := range t.Groups(prefix) {
		names = append(names, g.Name)
	}
	return names
}

// remove removes existing names, and returns how many.  The count includes a group that has just
// ended because the entry of its last member was removed.
func (t *txn) remove(names []string) int {
	for _, name := range names {
		e, ok := t.entries.get(name)
		if ok {
			t.leaveAll(name, groupsOf(e.Tags))
			t.keep(entryOf(name), e.Lease, "")
		}
		t.entries = t.entries.remove(name)
		t.endGroup(name)
		t.note(Change{Kind: ChangeNameRemoved, Name: name, OldEntry: e})
	}
	return len(names)
}

// endGroup removes a group with all its members, if there is one with that name.
func (t *txn) endGroup(name string) {
	g, ok := t.groups.get(name)
	if !ok {
		return
	}
	for i, m := range g.Members {
		t.keep(memberOf(name, m.ID), m.Lease, "")
		left := Change{Kind: ChangeMemberLeft, Name: name, OldMember: &m}
		if i == len(g.Members)-1 {
			left.OldEntry = g.asEntry()
		}
		t.note(left)
	}
	t.groups = t.groups.remove(name)
}

func (t *txn) joinExplicitly(group string, m Member) Code {
	if t.anyIsEntry([]string{group}) {
		return AlreadyRegistered
	}
	if m.ID == "" {
		m.ID = m.URI
	}
	t.join(group, Member{ID: m.ID, URI: m.URI, Zone: m.Zone, Weight: max(m.Weight, 0), Primary: m.Primary})
	return OK
}

// join adds m to a group, or starts a new incarnation of the member with m's id.  The latest join
// determines all fields of a member.  If the member is alive and unchanged, join does nothing, so
// servers can repeat it freely.
func (t *txn) join(group string, m Member) {
	m.Since, m.Joined, m.AliveSince = t.time, t.revision, t.revision
	if !m.ByTag {
		m.Lease = t.lease
	}
	if t.renewDrained(group, m.ID) {
		m.Health, m.Reason = Suspect, drainedReason
	}
	t.forgetExpired(group)
	old, ok := t.groups.get(group)
	if !ok {
		g := &Group{Name: group, Members: []Member{m}, Created: t.revision, Version: t.revision}
		t.groups = t.groups.put(group, g)
		t.keep(memberOf(group, m.ID), "", m.Lease)
		t.note(Change{Kind: ChangeMemberJoined, Name: group, Member: &m})
		return
	}
	g := *old
	i, found := g.find(m.ID)
	var before *Member // a copy, since changes outlive the slice
	if found {
		before = new(old.Members[i])
		if before.sameServer(&m) && before.Problem == "" && (before.Health == Alive || (before.IsDrained() && m.IsDrained())) {
			return
		}
		t.keep(memberOf(group, m.ID), before.Lease, m.Lease)
		g.Members = slices.Clone(g.Members)
		g.Members[i] = m
	} else {
		t.keep(memberOf(group, m.ID), "", m.Lease)
		// Clip makes Insert copy the slice: earlier views still read the old one.
		g.Members = slices.Insert(slices.Clip(g.Members), i, m)
	}
	g.Version = t.revision
	t.groups = t.groups.put(group, &g)
	t.note(Change{Kind: ChangeMemberJoined, Name: group, Member: &m, OldMember: before})
}

// leave removes a member and returns 1.  It returns 0 if there is no such member, or if byTag is
// set and the member did not join by a tag.
func (t *txn) leave(group, id string, byTag bool) int {
	old, ok := t.groups.get(group)
	if !ok {
		return 0
	}
	i, found := old.find(id)
	if !found || (byTag && !old.Members[i].ByTag) {
		return 0
	}
	m := old.Members[i]
	t.keep(memberOf(group, id), m.Lease, "")
	t.renewDrained(group, id)
	if len(old.Members) == 1 {
		t.groups = t.groups.remove(group)
		t.note(Change{Kind: ChangeMemberLeft, Name: group, OldMember: &m, OldEntry: old.asEntry()})
		return 1
	}
	t.note(Change{Kind: ChangeMemberLeft, Name: group, OldMember: &m})
	g := *old
	g.Members = slices.Concat(old.Members[:i], old.Members[i+1:])
	g.Version = t.revision
	t.groups = t.groups.put(group, &g)
	return 1
}

// leaveDead removes a member if it is suspect, and still in the incarnation that v is about.  It
// returns 1 if it did.
func (t *txn) leaveDead(v *Verdict, keepLast bool) int {
	g, ok := t.groups.get(v.Group)
	if !ok {
		return 0
	}
	i, found := g.find(v.Member)
	if !found || g.Members[i].Joined != v.Joined || g.Members[i].Health != Suspect {
		return 0
	}
	if keepLast && g.needs(i) {
		return 0
	}
	return t.leave(v.Group, v.Member, false)
}

// leaveAll ends the memberships that an entry has by its tags.
func (t *txn) leaveAll(entry string, groups []string) {
	for _, g := range groups {
		t.leave(g, entry, true)
	}
}

// applyVerdict applies a verdict, and returns 1 if that changed something.
func (t *txn) applyVerdict(v *Verdict) int {
	old, ok := t.groups.get(v.Group)
	if !ok {
		return 0
	}
	i, found := old.find(v.Member)
	if !found {
		return 0
	}
	m := old.Members[i]
	if v.Health == Alive && m.Problem != "" {
		v = &Verdict{v.Group, v.Member, v.Joined, Suspect, UnreadyPrefix + m.Problem}
	}
	saysDead := (Member{Health: v.Health, Reason: v.Reason}).IsDead()
	if !saysDead && t.isDrained(v.Group, v.Member) {
		v = &Verdict{v.Group, v.Member, v.Joined, Suspect, drainedReason}
	}
	if m.Joined != v.Joined || (m.Health == v.Health && m.Reason == v.Reason) {
		return 0
	}
	if v.Health == Alive && m.Health != Alive {
		m.AliveSince = t.revision
	}
	m.Health, m.Reason, m.Since = v.Health, v.Reason, t.time
	g := *old
	g.Members = slices.Clone(old.Members)
	g.Members[i] = m
	g.Version = t.revision
	t.groups = t.groups.put(v.Group, &g)
	t.note(Change{Kind: ChangeMemberHealth, Name: v.Group, Member: &m, OldMember: new(old.Members[i])})
	return 1
}
