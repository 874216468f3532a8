package fsm

import (
	"cmp"
	"iter"
	"slices"
	"strconv"
	"strings"
)

// From format 5 on, the state marks expired groups and drained members, and these marks outlive the
// members.  They are stored as documents, so that a snapshot needs no new records, and make no
// [Change] of their own.
const (
	marksFormat = 5 // Stored data: logs of a lower format are replayed without marks.
	marksPrefix = "group-mark/"
	// expiredPrefix is followed by the group's name.  The text is the URI of its last member.
	expiredPrefix = marksPrefix + "expired/"
	// drainedPrefix is followed by the quoted group name and the member's id.  The text is the group.
	drainedPrefix = marksPrefix + "drained/"

	markAge    = 24 * 3600e9 // nanoseconds after which the mark of an absent group or member ends
	maxExpired = 1000        // the most expired groups that are remembered; the oldest are evicted

	// Only this text marks a member as drained in stored data, so it must not change.
	drainedReason = "drained by an operator"
)

// ExpiredGroup is a group whose last member did not leave, but lost its lease.
type ExpiredGroup struct {
	Name       string
	LastMember string // URI of the last member
	Since      int64  // time of expiry, in nanoseconds since 1970
}

// ExpiredGroups yields, sorted by name, the groups that expired in the day before now, and whose
// names have been neither used nor removed since.
func (v *View) ExpiredGroups(now int64) iter.Seq[ExpiredGroup] {
	return func(yield func(ExpiredGroup) bool) {
		for d := range v.Documents(expiredPrefix) {
			g := ExpiredGroup{d.Name[len(expiredPrefix):], d.Text, d.Time}
			// After a restore, a group may return before the format is raised again, and keep a stale
			// mark.
			_, served := v.groups.get(g.Name)
			if !served && now-g.Since < markAge && !yield(g) {
				return
			}
		}
	}
}

// IsDrained reports whether the member runs, but an operator has taken it out of service.
func (m Member) IsDrained() bool { return m.Health == Suspect && m.Reason == drainedReason }

func drainedMark(group, id string) string { return drainedPrefix + strconv.Quote(group) + id }

func (t *txn) mark(name, text string) {
	t.documents = t.documents.put(name, &Document{name, text, t.revision, t.time, t.actor})
}

func (t *txn) isMarked(name string) bool {
	_, ok := t.documents.get(name)
	return ok && t.format >= marksFormat
}

// forgetExpired removes the mark of an expired group, and returns 1 if there was one.
func (t *txn) forgetExpired(group string) int {
	if t.documents.len() == 0 || !t.isMarked(expiredPrefix+group) {
		return 0
	}
	t.documents = t.documents.remove(expiredPrefix + group)
	t.touch(Subject{Kind: AboutName, Name: group})
	return 1
}

// expireLeases runs a KindExpireLeases.
func (t *txn) expireLeases(ids []string) (n int) {
	marked := false
	for _, id := range ids {
		l, ok := t.leases.get(id)
		if !ok {
			continue
		}
		var groups []*Group
		for _, k := range l.kept.all() {
			names := []string{k.name}
			if e, ok := t.entries.get(k.name); ok {
				names = groupsOf(e.Tags)
			}
			for _, name := range names {
				if g, ok := t.groups.get(name); ok {
					groups = append(groups, g)
				}
			}
		}
		n += t.endLeases([]string{id})
		for _, g := range groups {
			if _, ok := t.groups.get(g.Name); !ok {
				t.mark(expiredPrefix+g.Name, g.Members[0].URI)
				marked = true
			}
		}
	}
	if marked {
		t.sweepMarks()
	}
	return n
}

// sweepMarks removes the marks that have ended.
func (t *txn) sweepMarks() {
	marks := slices.Collect(t.Documents(marksPrefix))
	slices.SortStableFunc(marks, func(a, b Document) int { return cmp.Compare(b.Modified, a.Modified) })
	expired := 0
	for _, d := range marks {
		ended := t.time-d.Time >= markAge
		if id, drained := strings.CutPrefix(d.Name, drainedMark(d.Text, "")); drained {
			ended = !t.isDrained(d.Text, id)
		} else {
			expired++
			if expired > maxExpired {
				ended = true
				t.touch(Subject{Kind: AboutName, Name: strings.TrimPrefix(d.Name, expiredPrefix)})
			}
		}
		if ended {
			t.documents = t.documents.remove(d.Name)
		}
	}
}

// isDrained reports whether a member is to stay out of service, also if it is dead or absent.
func (t *txn) isDrained(group, id string) bool {
	d, ok := t.documents.get(drainedMark(group, id))
	if !ok || t.format < marksFormat {
		return false
	}
	g, _ := t.Group(group)
	_, present := g.find(id)
	return present || t.time-d.Time < markAge
}

// renewDrained extends a member's drain mark by a day when the member joins or leaves, or removes the
// mark if it has expired.  It reports whether the member is drained.
func (t *txn) renewDrained(group, id string) bool {
	name, drained := drainedMark(group, id), t.isDrained(group, id)
	if drained {
		t.mark(name, group)
	} else if t.isMarked(name) {
		t.documents = t.documents.remove(name)
	}
	return drained
}

// standbyFormat is the format from which a standby allows the last live member to be drained.
const standbyFormat = 10

// drain runs a KindDrainMember.
func (t *txn) drain(group, id string) Code {
	g, _ := t.Group(group)
	i, found := g.find(id)
	if !found {
		return UnknownName
	}
	m := g.Members[i]
	takesOver := func(other Member) bool {
		isFit := other.rank() <= m.rank() || (t.format >= standbyFormat && other.IsStandby())
		return other.ID != id && isFit
	}
	if (m.Health == Alive || m.IsUnready()) && !slices.ContainsFunc(g.Members, takesOver) {
		return ConditionFailed
	}
	t.sweepMarks()
	t.mark(drainedMark(group, id), group)
	t.applyVerdict(&Verdict{Group: group, Member: id, Joined: m.Joined, Health: m.Health, Reason: m.Reason})
	return OK
}

// resume runs a KindResumeMember.
func (t *txn) resume(group, id string) Code {
	g, _ := t.Group(group)
	i, found := g.find(id)
	if !found && !t.isDrained(group, id) {
		return UnknownName
	}
	t.documents = t.documents.remove(drainedMark(group, id))
	if found && g.Members[i].IsDrained() {
		t.applyVerdict(&Verdict{Group: group, Member: id, Joined: g.Members[i].Joined, Health: Alive})
	}
	return OK
}
