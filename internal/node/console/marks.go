package console

import (
	"slices"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// Mark is an annotation of the charts: an event that may explain what they show.
type Mark struct {
	Time time.Time
	Bad  bool
	Text string
	Name string // the affected object group; may be empty
}

// Limits on the retained marks.
const (
	markAge  = span
	maxMarks = 200
)

// marks are the latest marks.
type marks struct {
	mu   sync.Mutex // guards list
	list []Mark     // the oldest first
}

func (m *marks) add(mark Mark) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.list = append(m.list, mark)
	old := max(0, len(m.list)-maxMarks)
	for old < len(m.list) && time.Since(m.list[old].Time) > markAge {
		old++
	}
	m.list = slices.Delete(m.list, 0, old)
}

// since returns the marks after a time, the latest first.
func (m *marks) since(t time.Time) []Mark {
	m.mu.Lock()
	defer m.mu.Unlock()
	list := slices.DeleteFunc(slices.Clone(m.list), func(mark Mark) bool { return mark.Time.Before(t) })
	slices.Reverse(list)
	return list
}

// compare adds marks for the differences between two polls.
func (m *marks) compare(before, now *clusterState) {
	if before == nil {
		return
	}
	was := map[string]*member{}
	oldLeader, leader := "", ""
	for i := range before.nodes {
		n := &before.nodes[i]
		was[n.ID] = n
		if n.Role == naming.RoleLeader {
			oldLeader = n.ID
		}
	}
	for i := range now.nodes {
		n := &now.nodes[i]
		if n.Role == naming.RoleLeader {
			leader = title(n)
			if n.ID != oldLeader {
				m.add(Mark{Time: time.Now(), Bad: oldLeader != "", Text: leader + " became the leader"})
			}
		}
		old := was[n.ID]
		switch {
		case old == nil:
			m.add(Mark{Time: time.Now(), Text: title(n) + " joined the cluster"})
		case old.Alive && !n.Alive:
			m.add(Mark{Time: time.Now(), Bad: true, Text: title(n) + " is unreachable"})
		case !old.Alive && n.Alive:
			m.add(Mark{Time: time.Now(), Text: title(n) + " is back"})
		}
		delete(was, n.ID)
	}
	for _, n := range was {
		m.add(Mark{Time: time.Now(), Text: title(n) + " left the cluster"})
	}
	if leader == "" && oldLeader != "" {
		m.add(Mark{Time: time.Now(), Bad: true, Text: "No leader"})
	}
}

// follow adds marks for group members that have become suspect, and returns the revision that it
// has reached.
func (m *marks) follow(v *fsm.View, after uint64) uint64 {
	changes, err := v.Since(after)
	if err != nil {
		return v.Revision() // the history no longer has those changes
	}
	type verdict struct {
		group  string
		health fsm.Health
	}
	counts, order := map[verdict]int{}, []verdict(nil)
	for i := range changes {
		if c := &changes[i]; c.Kind == fsm.ChangeMemberHealth && !concernsStandby(c) {
			of := verdict{c.Name, c.Member.Health}
			counts[of]++
			if counts[of] == 1 {
				order = append(order, of)
			}
		}
	}
	// A dead machine affects each of its groups.  No mark counts the rest, which the user may not be allowed to see.
	for _, of := range order[:min(len(order), 10)] {
		text := display.GroupedCount(counts[of], "member") + " of " + of.group
		if of.health == fsm.Suspect {
			text += does(counts[of], " is out of service", " are out of service")
		} else {
			text += does(counts[of], " has recovered", " have recovered")
		}
		m.add(Mark{Time: time.Now(), Bad: of.health == fsm.Suspect, Text: text, Name: of.group})
	}
	return v.Revision()
}

// concernsStandby reports whether a replica has begun to wait for another build, or has taken over.
// Neither is a failure or a recovery.
func concernsStandby(c *fsm.Change) bool {
	return c.Member.IsHealthy() && c.OldMember != nil && c.OldMember.IsHealthy() && c.Member.IsStandby() != c.OldMember.IsStandby()
}
