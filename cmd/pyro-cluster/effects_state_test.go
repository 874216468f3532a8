package main

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/cluster/backups"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/server/servertest"
)

// wholeState describes each thing in a cluster, under a key such as "member bank db1".  It leaves out
// what changes without a command: the health of members, the leader, sessions and the history.
type wholeState map[string]string

func stateOf(t *testing.T, c *servertest.Cluster) wholeState {
	t.Helper()
	path := filepath.Join(t.TempDir(), "backup")
	must(t, "backup", "save", path, "--ns", strings.Join(c.Addrs(), ","))
	b, err := backups.Read(path)
	if err != nil {
		t.Fatal(err)
	}
	s := wholeState{}
	s.addNames(b.View)
	s.addEvents(b.View)
	for d := range b.View.Documents("") {
		s.add("document "+d.Name, d)
	}
	for _, n := range b.View.Nodes() {
		s.add("node "+n.Name, n)
	}
	for _, n := range c.Nodes() {
		if n.Running() && strings.Contains(fetch(t, "http://"+n.HTTPAddr()+"/readyz"), diagnosis.Drained) {
			s.add("drained " + n.Name())
		}
	}
	return s
}

func (s wholeState) add(key string, values ...any) { s[key] = fmt.Sprintf("%+v", values) }

func (s wholeState) addNames(v *fsm.View) {
	for e := range v.Entries("") {
		s.add("name "+e.Name, e)
	}
	for g := range v.Groups("") {
		_, hasPrimary := g.Primary()
		s.add("group "+g.Name, g.Created, g.Tags, hasPrimary)
		for _, m := range g.Members {
			s.add("member "+g.Name+" "+m.ID, m.URI, m.Zone, m.Weight, m.ByTag, m.Primary, m.Lease, m.Joined)
		}
	}
	for l := range v.Leases() {
		s.add("lease "+l.ID, l.TTL, l.Granted)
	}
	for l := range v.Locks("") {
		s.add("lock "+l.Name, l)
	}
}

func (s wholeState) addEvents(v *fsm.View) {
	for topic := range v.Topics("") {
		s.add("topic "+topic.Name, topic.Created, topic.Limits, topic.Settings)
		s.add("events "+topic.Name, topic.First, topic.Last, slices.Collect(topic.Segments(0)))
		for c := range topic.Cursors() {
			_, letters := v.DeadLetters(&c)
			s.add("consumers "+topic.Name+" "+c.Name, c.Created, c.Delivery)
			s.add("position "+topic.Name+" "+c.Name, c.Next, c.Acked, maps.Collect(c.Schedule.ByDue()), letters)
		}
	}
	for subscriber := range v.Subscribers() {
		s.add("subscriber "+subscriber.URI, subscriber.Patterns, subscriber.Modified)
	}
}

// changedSince returns the keys of all that was added, changed or removed, sorted.
func (s wholeState) changedSince(before wholeState) []string {
	both := maps.Clone(before)
	maps.Copy(both, s)
	maps.DeleteFunc(both, func(key, _ string) bool { return s[key] == before[key] })
	return slices.Sorted(maps.Keys(both))
}
