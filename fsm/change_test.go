package fsm

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
)

// An observer hears what changed, and nothing of commands that changed nothing.
func TestChanges(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name    string
		before  []Command
		command Command
		want    []string
	}{
		{"register", nil, Command{Kind: KindRegister, Name: "a", URI: "u", Tags: []string{"t", "group:g"}}, []string{"1 a u [group:g t]", "4 g a"}},
		{"refused", []Command{{Kind: KindRegister, Name: "a", URI: "u"}}, Command{Kind: KindRegister, Name: "a", Safe: true}, nil},
		{"repeated", []Command{{Kind: KindRegister, Name: "a", Session: "s", Sequence: 1}}, Command{Kind: KindRegister, Name: "a", Session: "s", Sequence: 1}, nil},
		{"tags", []Command{{Kind: KindRegister, Name: "a", URI: "u"}}, Command{Kind: KindSetTags, Name: "a", Tags: []string{"x"}}, []string{"2 a [x]"}},
		{"remove", []Command{{Kind: KindRegister, Name: "a", Tags: []string{"group:g"}}}, Command{Kind: KindRemove, Names: []string{"a", "b"}}, []string{"5 g a", "3 a"}},
		{"join", nil, Command{Kind: KindJoin, Name: "g", Member: Member{ID: "m"}}, []string{"4 g m"}},
		{"join again", []Command{{Kind: KindJoin, Name: "g", Member: Member{ID: "m"}}}, Command{Kind: KindJoin, Name: "g", Member: Member{ID: "m"}}, nil},
		{"leave", []Command{{Kind: KindJoin, Name: "g", Member: Member{ID: "m"}}}, Command{Kind: KindLeave, Name: "g", Member: Member{ID: "m"}}, []string{"5 g m"}},
		{"verdict", []Command{{Kind: KindJoin, Name: "g", Member: Member{ID: "m"}}},
			Command{Kind: KindHealth, Verdicts: []Verdict{{"g", "m", 1, Suspect, "r"}, {"g", "n", 1, Suspect, "r"}}}, []string{"6 g m"}},
		{"leave dead", []Command{{Kind: KindJoin, Name: "g", Member: Member{ID: "m"}}, {Kind: KindJoin, Name: "g", Member: Member{ID: "n"}},
			{Kind: KindHealth, Verdicts: []Verdict{{"g", "m", 1, Suspect, "r"}}}},
			Command{Kind: KindLeaveDead, Verdicts: []Verdict{{"g", "m", 1, Suspect, ""}, {"g", "n", 2, Suspect, ""}}}, []string{"5 g m"}},
		{"node", nil, Command{Kind: KindPutNode, Node: Node{ID: "n"}}, []string{"7 n"}},
		{"same node", []Command{{Kind: KindPutNode, Node: Node{ID: "n"}}}, Command{Kind: KindPutNode, Node: Node{ID: "n"}}, nil},
		{"start node", nil, Command{Kind: KindStartNode, Node: Node{ID: "n"}, Incarnations: []uint64{1}}, []string{"10 n"}},
		{"start node, told again", []Command{{Kind: KindStartNode, Node: Node{ID: "n"}, Incarnations: []uint64{1}}},
			Command{Kind: KindStartNode, Node: Node{ID: "n"}, Incarnations: []uint64{1}}, nil},
		{"remove node", []Command{{Kind: KindPutNode, Node: Node{ID: "n"}}}, Command{Kind: KindRemoveNode, Node: Node{ID: "n"}}, []string{"8 n"}},
		{"removed node", []Command{{Kind: KindRemoveNode, Node: Node{ID: "n"}}}, Command{Kind: KindRemoveNode, Node: Node{ID: "n"}}, nil},
		{"subscriber", nil, Command{Kind: KindSubscribe, Subscriber: Subscriber{URI: "u", Patterns: []string{"a"}}}, []string{"9"}},
		{"noop", nil, Command{Kind: KindNoop}, nil},
		{"group removed", []Command{{Kind: KindJoin, Name: "g", Member: Member{ID: "m"}}, {Kind: KindJoin, Name: "g", Member: Member{ID: "n"}}},
			Command{Kind: KindRemove, Names: []string{"g"}}, []string{"5 g m", "5 g n", "3 g"}},
		{"group replaced", []Command{{Kind: KindJoin, Name: "g", Member: Member{ID: "m"}}},
			Command{Kind: KindRegister, Name: "g", URI: "u"}, []string{"5 g m", "1 g u []"}},
		{"same tags of a group", []Command{{Kind: KindJoin, Name: "g", Member: Member{ID: "m"}}, {Kind: KindSetTags, Name: "g", Tags: []string{"t"}}},
			Command{Kind: KindSetTags, Name: "g", Tags: []string{"t", "t"}}, nil},
		{"server of a group", []Command{{Kind: KindJoin, Name: "g", Member: Member{ID: "m"}}},
			Command{Kind: KindRegister, Name: "g", URI: "u", Tags: []string{"group:g", "t"}}, []string{"4 g u", "2 g [t]"}},
		{"forgotten", []Command{{Kind: KindNoop, Session: "s", Sequence: 9, Floor: 9}}, Command{Kind: KindRegister, Name: "a", Session: "s", Sequence: 1}, nil},
		{"sign of life", []Command{{Kind: KindSubscribe, Subscriber: Subscriber{URI: "u", Patterns: []string{"a"}}}},
			Command{Kind: KindSubscribe, Subscriber: Subscriber{URI: "u", Patterns: []string{"a"}}}, []string{"9"}},
		{"subscriber without patterns", nil, Command{Kind: KindSubscribe, Subscriber: Subscriber{URI: "u"}}, nil},
		{"unsubscribe", []Command{{Kind: KindSubscribe, Subscriber: Subscriber{URI: "u", Patterns: []string{"a"}}}},
			Command{Kind: KindUnsubscribe, Name: "u"}, []string{"9"}},
		{"unsubscribe another pattern", []Command{{Kind: KindSubscribe, Subscriber: Subscriber{URI: "u", Patterns: []string{"a"}}}},
			Command{Kind: KindUnsubscribe, Name: "u", Names: []string{"b"}}, nil},
		{"unsubscribe one modified since", []Command{{Kind: KindSubscribe, Subscriber: Subscriber{URI: "u", Patterns: []string{"a"}}}},
			Command{Kind: KindUnsubscribe, Name: "u", IfModified: 7}, nil},
		{"assign", []Command{{Kind: KindSubscribe, Subscriber: Subscriber{URI: "u", Patterns: []string{"a"}, Owner: "n"}}},
			Command{Kind: KindAssign, Assignments: []Assignment{{"u", 1, "o"}}}, []string{"9"}},
		{"document", []Command{{Kind: KindSetFormat, Format: 3}}, Command{Kind: KindPutDocument, Name: "d", Settings: "t"}, []string{"14 d"}},
		{"document as it was", []Command{{Kind: KindSetFormat, Format: 3}, {Kind: KindPutDocument, Name: "d", Settings: "t"}},
			Command{Kind: KindPutDocument, Name: "d", Settings: "t"}, nil},
		{"topic", []Command{{Kind: KindSetFormat, Format: 2}}, Command{Kind: KindPutTopic, Name: "t"}, []string{"13 t"}},
		{"events", []Command{{Kind: KindSetFormat, Format: 2}, {Kind: KindPutTopic, Name: "t"}},
			Command{Kind: KindAppend, Name: "t", Events: []NewEvent{{}, {}}}, []string{"13 t"}},
		{"event that is there", []Command{{Kind: KindSetFormat, Format: 2}, {Kind: KindPutTopic, Name: "t"}, {Kind: KindAppend, Name: "t", Events: []NewEvent{{ID: "i"}}}},
			Command{Kind: KindAppend, Name: "t", Events: []NewEvent{{ID: "i"}}}, nil},
		{"void assignments", []Command{{Kind: KindSubscribe, Subscriber: Subscriber{URI: "u", Patterns: []string{"a"}, Owner: "n"}}},
			Command{Kind: KindAssign, Assignments: []Assignment{{"u", 2, "o"}, {"u", 1, "n"}, {"v", 1, "o"}}}, nil},
	}
	for _, tc := range tests {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			s := New()
			var got []string
			s.Observe(func(changes []Change) {
				for _, c := range changes {
					if c.Revision != s.View().Revision() {
						t.Errorf("%s: change of revision %d told at %d", tc.name, c.Revision, s.View().Revision())
					}
					got = append(got, describe(c))
				}
			})
			for _, c := range tc.before {
				apply(t, s, c)
			}
			got = nil
			apply(t, s, tc.command)
			if !reflect.DeepEqual(got, tc.want) {
				t.Errorf("%+v after %+v: got changes %q, want %q", tc.command, tc.before, got, tc.want)
			}
		})
	}
}

func describe(c Change) string {
	switch c.Kind {
	case ChangeNameSet:
		return fmt.Sprint(c.Kind, " ", c.Name, " ", c.Entry.URI, " ", c.Entry.Tags)
	case ChangeNameTags:
		return fmt.Sprint(c.Kind, " ", c.Name, " ", c.Entry.Tags)
	case ChangeNameRemoved, ChangeTopic, ChangeDocument:
		return fmt.Sprint(c.Kind, " ", c.Name)
	case ChangeMemberJoined, ChangeMemberHealth:
		return fmt.Sprint(c.Kind, " ", c.Name, " ", c.Member.ID)
	case ChangeMemberLeft:
		return fmt.Sprint(c.Kind, " ", c.Name, " ", c.OldMember.ID)
	case ChangeNodeSet, ChangeNodeRemoved, ChangeNodeStarted:
		return fmt.Sprint(c.Kind, " ", c.Node.ID)
	}
	return fmt.Sprint(c.Kind)
}

func TestChangesRestored(t *testing.T) {
	t.Parallel()
	s := New()
	var got []Change
	s.Observe(func(changes []Change) { got = append(got, changes...) })
	if err := s.Restore(bytes.NewReader(persist(t, smallState(t).View()))); err != nil {
		t.Fatal(err)
	}
	if len(got) != 1 || got[0].Kind != ChangeRestored || got[0].Revision != s.View().Revision() {
		t.Errorf("got %+v, want that a snapshot was restored", got)
	}
}

// follower knows the state from changes alone.
type follower struct {
	entries    map[string]Entry
	tags       map[string][]string // by group name
	members    map[string]map[string]Member
	nodes      map[string]Node
	started    map[string]bool  // nodes that told an incarnation
	subscribed uint64           // version of the subscribers
	holders    map[string]Claim // by lock name
}

func newFollower() *follower {
	return &follower{entries: map[string]Entry{}, tags: map[string][]string{}, members: map[string]map[string]Member{}, nodes: map[string]Node{},
		started: map[string]bool{}, holders: map[string]Claim{}}
}

// follow takes a change, and refuses one that cannot be.
func (f *follower) follow(c Change) error {
	old, isEntry := f.entries[c.Name]
	if c.Kind <= ChangeNameRemoved && f.members[c.Name] == nil && (isEntry != (c.OldEntry != nil) || isEntry && !reflect.DeepEqual(old, *c.OldEntry)) {
		return fmt.Errorf("in the place of %+v", old)
	}
	switch c.Kind {
	case ChangeNameSet:
		if f.members[c.Name] != nil {
			return fmt.Errorf("an entry in the place of a group with members")
		}
		f.entries[c.Name] = *c.Entry
	case ChangeNameTags:
		switch {
		case isEntry:
			f.entries[c.Name] = *c.Entry
		case f.members[c.Name] == nil || !slices.Equal(f.tags[c.Name], c.OldEntry.Tags):
			return fmt.Errorf("tags of neither an entry nor a group")
		default:
			f.tags[c.Name] = c.Entry.Tags
		}
	case ChangeNameRemoved:
		if f.members[c.Name] != nil {
			return fmt.Errorf("a group with members is removed")
		}
		delete(f.entries, c.Name)
	case ChangeMemberJoined, ChangeMemberHealth:
		if f.members[c.Name] == nil {
			f.members[c.Name] = map[string]Member{}
		}
		if was, ok := f.members[c.Name][c.Member.ID]; ok != (c.OldMember != nil) || ok && was != *c.OldMember {
			return fmt.Errorf("in the place of %+v", was)
		}
		f.members[c.Name][c.Member.ID] = *c.Member
	case ChangeMemberLeft:
		if was, ok := f.members[c.Name][c.OldMember.ID]; !ok || was != *c.OldMember {
			return fmt.Errorf("not as it was: %+v", was)
		}
		if delete(f.members[c.Name], c.OldMember.ID); len(f.members[c.Name]) == 0 {
			if !slices.Equal(f.tags[c.Name], c.OldEntry.Tags) {
				return fmt.Errorf("the group had tags %q", f.tags[c.Name])
			}
			delete(f.members, c.Name)
			delete(f.tags, c.Name)
		}
	case ChangeLock:
		if was, ok := f.holders[c.Name]; ok != (c.OldClaim != nil) || ok && was != *c.OldClaim {
			return fmt.Errorf("in the place of %+v", was)
		}
		if delete(f.holders, c.Name); c.Claim != nil {
			f.holders[c.Name] = *c.Claim
		}
	case ChangeNodeSet:
		f.nodes[c.Node.ID] = *c.Node
	case ChangeNodeRemoved:
		delete(f.nodes, c.Node.ID)
	case ChangeNodeStarted:
		f.started[c.Node.ID] = true
	case ChangeSubscribers:
		f.subscribed = c.Revision
	case ChangeTopic, ChangeDocument: // tells no more than the name
	default:
		return fmt.Errorf("unexpected kind")
	}
	return nil
}

func (f *follower) String() string {
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(f.entries)) {
		fmt.Fprintf(&b, "entry %+v\n", f.entries[name])
	}
	for _, name := range slices.Sorted(maps.Keys(f.members)) {
		fmt.Fprintf(&b, "group %q %q\n", name, f.tags[name])
		for _, id := range slices.Sorted(maps.Keys(f.members[name])) {
			fmt.Fprintf(&b, "  member %+v\n", f.members[name][id])
		}
	}
	for _, id := range slices.Sorted(maps.Keys(f.nodes)) {
		fmt.Fprintf(&b, "node %+v\n", f.nodes[id])
	}
	for _, name := range slices.Sorted(maps.Keys(f.holders)) {
		fmt.Fprintf(&b, "lock %q %+v\n", name, f.holders[name])
	}
	fmt.Fprintf(&b, "started %q\nsubscribers %d\n", slices.Sorted(maps.Keys(f.started)), f.subscribed)
	return b.String()
}

// known returns of a view what a follower can know.
func known(v *View) string {
	f := newFollower()
	f.subscribed = v.SubscribersVersion()
	for e := range v.Entries("") {
		f.entries[e.Name] = e
	}
	for g := range v.Groups("") {
		f.tags[g.Name], f.members[g.Name] = g.Tags, map[string]Member{}
		for _, m := range g.Members {
			f.members[g.Name][m.ID] = m
		}
	}
	for _, n := range v.Nodes() {
		f.nodes[n.ID] = n
	}
	for id := range v.incarnations.all() {
		f.started[id] = true
	}
	for l := range v.Locks("") {
		f.holders[l.Name] = l.Holder()
	}
	return f.String()
}

// unchanged is a dump without what every command counts.
func unchanged(v *View) string {
	w := *v
	w.index, w.revision, w.time, w.clusterID, w.sessions, w.history, w.format = 0, 0, 0, "", sessions{}, history{}, 0
	return dump(&w)
}

// An observer of the changes knows the state, whatever the log: they are complete and in order, and
// nothing is told of what changed nothing.
func TestChangesTellTheState(t *testing.T) {
	t.Parallel()
	r := rand.New(rand.NewSource(*seed))
	s := New()
	f := newFollower()
	var told []Change
	s.Observe(func(changes []Change) { told = append(told, changes...) })
	var now int64
	var kinds [ChangeDocument + 1]int
	steps := max(tier.Samples(5000), 2500) // fewer miss some kinds of change
	for step := range steps {
		commands := randomEntry(r, &now)
		verdictsThatFit(r, s.View(), commands)
		before := s.View()
		told = nil
		results := apply(t, s, commands...)
		last := before.Revision()
		for _, c := range told {
			if c.Revision < last || c.Revision <= before.Revision() || c.Time < before.Time() || c.Time > s.View().Time() {
				t.Fatalf("seed %d step %d: %+v: change %+v after revision %d", *seed, step, commands, c, last)
			}
			last = c.Revision
			if !slices.ContainsFunc(results, func(r Result) bool { return (r.Code == OK || r.Count > 0) && r.Revision == c.Revision }) {
				t.Fatalf("seed %d step %d: %+v with %+v: change %+v of no command that did something", *seed, step, commands, results, c)
			}
			if err := f.follow(c); err != nil {
				t.Fatalf("seed %d step %d: %+v: change %+v: %v", *seed, step, commands, c, err)
			}
			kinds[c.Kind]++
		}
		if got, want := f.String(), known(s.View()); got != want {
			t.Fatalf("seed %d step %d: %+v: changes %+v: %s", *seed, step, commands, told, firstDifference(got, want))
		}
		if len(commands) == 1 && len(told) > 0 && unchanged(before) == unchanged(s.View()) {
			t.Fatalf("seed %d step %d: %+v changed nothing: got changes %+v, want none", *seed, step, commands, told)
		}
	}
	for kind := ChangeNameSet; kind <= ChangeDocument; kind++ {
		if kinds[kind] == 0 && kind != ChangeRestored {
			t.Errorf("no change of kind %d: %v", kind, kinds)
		}
	}
}

// A state without an observer does not pay for changes.  Not parallel: it counts what the process
// allocates.
func TestChangesNotObserved(t *testing.T) {
	tx := &txn{}
	m := &Member{ID: "m"}
	if n := testing.AllocsPerRun(100, func() { tx.note(Change{Kind: ChangeMemberJoined, Name: "g", Member: m}) }); n != 0 {
		t.Errorf("a change that nobody observes: got %v allocations, want none", n)
	}
}
