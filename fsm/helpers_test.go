package fsm

import (
	"bytes"
	"flag"
	"fmt"
	"math/rand"
	"slices"
	"strings"
	"testing"
	"time"
)

var (
	update = flag.Bool("update", false, "rewrite the expected states in testdata")
	seed   = flag.Int64("seed", 1, "of the tests with random input, which print it when they fail")
)

// apply applies one entry with these commands at the next index.
func apply(t testing.TB, s *State, commands ...Command) []Result {
	t.Helper()
	results, err := s.Apply(s.View().Index()+1, encode(t, commands...))
	if err != nil {
		t.Fatalf("apply %+v: %v", commands, err)
	}
	return results
}

func encode(t testing.TB, commands ...Command) []byte {
	t.Helper()
	entry, err := EncodeEntry(commands)
	if err != nil {
		t.Fatalf("encode %+v: %v", commands, err)
	}
	return entry
}

func persist(t testing.TB, v *View) []byte {
	t.Helper()
	var buf bytes.Buffer
	if err := v.Persist(&buf); err != nil {
		t.Fatalf("persist: %v", err)
	}
	return buf.Bytes()
}

func restore(t testing.TB, snapshot []byte) *State {
	t.Helper()
	s := New()
	if err := s.Restore(bytes.NewReader(snapshot)); err != nil {
		t.Fatalf("restore: %v", err)
	}
	return s
}

// dump writes all of a view as text, a line for each thing.
func dump(v *View) string {
	var b strings.Builder
	fmt.Fprintf(&b, "state index=%d revision=%d cluster=%q time=%d count=%d\n", v.Index(), v.Revision(), v.ClusterID(), v.Time(), v.Count())
	for e := range v.Entries("") {
		dumpEntry(&b, e)
	}
	for g := range v.Groups("") {
		dumpGroup(&b, g, g.Members)
	}
	for _, n := range v.nodes.all() {
		dumpNode(&b, *n)
	}
	dumpSubscribers(&b, v.SubscribersVersion(), slices.Collect(v.Subscribers()))
	for id, i := range v.incarnations.all() {
		dumpIncarnation(&b, id, i)
	}
	if v.Format() > 0 {
		fmt.Fprintf(&b, "format %d\n", v.Format())
	}
	for l := range v.Leases() {
		var keeps []string
		for _, k := range l.kept.all() {
			keeps = append(keeps, k.key())
		}
		dumpLease(&b, l, keeps)
	}
	for l := range v.Locks("") {
		dumpLock(&b, l)
	}
	for t := range v.Topics("") {
		dumpTopic(&b, t, slices.Collect(t.Segments(0)), slices.Collect(t.Cursors()))
	}
	for id := range v.eventIDs.all() {
		fmt.Fprintf(&b, "event %q is %d\n", id.key, id.number)
	}
	for id := range v.full.all() {
		fmt.Fprintf(&b, "full %q\n", id)
	}
	for _, d := range v.documents.all() {
		dumpDocument(&b, d)
	}
	for ticket, id := range v.sessions.queue.all() {
		s, _ := v.sessions.byID.get(id)
		dumpSession(&b, ticket, id, s.used, s.floor)
		for sequence, r := range s.results.all() {
			fmt.Fprintf(&b, " %d:%s", sequence, dumpResult(r))
		}
		b.WriteByte('\n')
	}
	return b.String()
}

func dumpDocument(b *strings.Builder, d *Document) {
	fmt.Fprintf(b, "document %q %q modified=%d time=%d actor=%q\n", d.Name, d.Text, d.Modified, d.Time, d.Actor)
}

func dumpEntry(b *strings.Builder, e Entry) {
	fmt.Fprintf(b, "entry %q %q tags=%q created=%d modified=%d", e.Name, e.URI, e.Tags, e.Created, e.Modified)
	dumpKeeper(b, e.Lease)
	b.WriteByte('\n')
}

func dumpKeeper(b *strings.Builder, lease string) {
	if lease != "" {
		fmt.Fprintf(b, " lease=%q", lease)
	}
}

func dumpLease(b *strings.Builder, l Lease, keeps []string) {
	fmt.Fprintf(b, "lease %q ttl=%v granted=%d keeps=%q\n", l.ID, l.TTL, l.Granted, keeps)
}

func dumpLock(b *strings.Builder, l Lock) {
	fmt.Fprintf(b, "lock %q\n", l.Name)
	for _, c := range l.Claims {
		fmt.Fprintf(b, "  claim lease=%q value=%q actor=%q asked=%d fence=%d since=%d\n", c.Lease, c.Value, c.Actor, c.Asked, c.Fence, c.Since)
	}
}

func dumpGroup(b *strings.Builder, g Group, members []Member) {
	g.Members = members
	fmt.Fprintf(b, "group %q tags=%q created=%d version=%d\n", g.Name, g.Tags, g.Created, g.Version)
	for _, m := range members {
		fmt.Fprintf(b, "  member %q %q zone=%q weight=%d bytag=%t health=%d reason=%q since=%d joined=%d",
			m.ID, m.URI, m.Zone, m.Weight, m.ByTag, m.Health, m.Reason, m.Since, m.Joined)
		if m.AliveSince != m.Joined {
			fmt.Fprintf(b, " alive-since=%d", m.AliveSince)
		}
		if p, ok := g.Primary(); ok && p.ID == m.ID {
			b.WriteString(" primary")
		}
		dumpKeeper(b, m.Lease)
		b.WriteByte('\n')
	}
}

func dumpSubscribers(b *strings.Builder, version uint64, subscribers []Subscriber) {
	if version > 0 {
		fmt.Fprintf(b, "subscribers version=%d\n", version)
	}
	for _, s := range subscribers {
		fmt.Fprintf(b, "  subscriber %q serializer=%q patterns=%q policy=%q queue=%d owner=%q previous=%q assigned=%d modified=%d\n",
			s.URI, s.Serializer, s.Patterns, s.Policy, s.Queue, s.Owner, s.Previous, s.Assigned, s.Modified)
	}
}

func dumpNode(b *strings.Builder, n Node) {
	fmt.Fprintf(b, "node %q pyro=%q raft=%q http=%q version=%q removed=%t", n.ID, n.PyroAddress, n.RaftAddress, n.HTTPAddress, n.Version, n.Removed)
	if n.Name != "" {
		fmt.Fprintf(b, " name=%q", n.Name)
	}
	b.WriteByte('\n')
}

func dumpIncarnation(b *strings.Builder, node string, incarnation uint64) {
	fmt.Fprintf(b, "incarnation %q %d\n", node, incarnation)
}

func dumpTopic(b *strings.Builder, t Topic, segments []Segment, cursors []Cursor) {
	fmt.Fprintf(b, "topic %q created=%d limits=%v/%d/%d settings=%q events=%d..%d bytes=%d\n",
		t.Name, t.Created, t.Limits.Age, t.Limits.Bytes, t.Limits.Events, t.Settings, t.First, t.Last, t.Bytes)
	for _, s := range segments {
		fmt.Fprintf(b, "  segment %d..%d bytes=%d sum=%08x begun=%d ended=%d\n", s.First, s.Last, s.Bytes, s.Sum, s.Begun, s.Ended)
	}
	for _, c := range cursors {
		fmt.Fprintf(b, "  cursor %q created=%d next=%d acked=%v callback=%q serializer=%q tries=%d dead=%q\n",
			c.Name, c.Created, c.Next, c.Acked, c.Callback, c.Serializer, c.Tries, c.Dead)
	}
}

func dumpSession(b *strings.Builder, ticket uint64, id string, used int64, floor uint64) {
	fmt.Fprintf(b, "session %q ticket=%d used=%d floor=%d results:", id, ticket, used, floor)
}

func dumpResult(r Result) string {
	names := []string{"ok", "already-registered", "unknown-name", "node-removed", "forgotten", "node-superseded", "node-name-taken",
		"condition-failed", "lease-ended", "lock-held", "format-needed", "unknown-topic", "unknown-cursor", "disk-full"}
	text := fmt.Sprintf("%s/count=%d/revision=%d/%q", names[r.Code], r.Count, r.Revision, r.Text)
	if r.Number > 0 {
		text += fmt.Sprintf("/number=%d", r.Number)
	}
	return text
}

// randomEntry makes a log entry's commands over so few names that they meet often.
func randomEntry(r *rand.Rand, now *int64) []Command {
	commands := make([]Command, 1+r.Intn(3))
	for i := range commands {
		commands[i] = randomCommand(r)
		commands[i].Time = *now
		switch r.Intn(40) {
		case 0:
			*now += int64(r.Intn(50)) * sessionRenew
		case 1:
			*now -= 1000 // a leader whose clock is behind
		default:
			*now += int64(r.Intn(1000))
		}
	}
	return commands
}

func randomCommand(r *rand.Rand) Command {
	pick := func(from ...string) string { return from[r.Intn(len(from))] }
	name := func() string { return pick("a", "a.b", "a.c", "b", "g", "gg", "h", "ü", "", reservedName) }
	topic := func() string { return pick("x", "y", "y", "z") }
	uri := func() string { return pick("PYRO:o@h1:1", "PYRO:o@h2:1", "PYRO:o@h3:1") }
	tags := func() []string {
		var tags []string
		for range r.Intn(4) {
			tags = append(tags, pick("x", "y", "z", "group:g", "group:gg", "group:h", "group:a", "group:g:primary", "group:a:primary", "group:", "group:"+reservedName))
		}
		return tags
	}
	c := Command{Kind: Kind(1 + r.Intn(int(KindSetClock-1)))} // the twin cannot step its clock, see TestSetClock
	if c.Kind == KindRemoveMatching || r.Intn(3) == 0 {
		c.Kind = KindRegister
	}
	switch r.Intn(12) {
	case 0:
		c.Kind = KindLock
	case 1, 2:
		c.Kind = KindAppend
	}
	if r.Intn(2) == 0 {
		c.Session = pick("s", "t", "u", "v", "w", "x")
		c.Sequence = uint64(r.Intn(30))
		c.Floor = uint64(max(0, r.Intn(200)-175))
	}
	switch c.Kind {
	case KindInit:
		c.ClusterID = pick("c1", "c2")
	case KindRegister:
		c.Name, c.URI, c.Tags, c.Safe = name(), uri(), tags(), r.Intn(3) == 0
	case KindRegisterAll:
		for range r.Intn(4) {
			c.Registrations = append(c.Registrations, Registration{name(), uri(), tags(), r.Intn(3) == 0})
		}
	case KindRemove:
		c.Names = []string{name(), name(), name()}[:r.Intn(4)]
	case KindRemovePrefix:
		c.Name = name()
		if c.Name == "" && r.Intn(4) > 0 {
			c.Name = "a."
		}
	case KindSetTags:
		c.Name, c.Tags = pick(name(), name(), name(), "nobody"), tags()
	case KindJoin, KindJoinPrimary:
		c.Name = name()
		c.Member = Member{ID: pick("", "a", "m1", "m2"), URI: uri(), Zone: pick("", "eu"), Weight: r.Intn(3) - 1}
	case KindLeave:
		c.Name, c.Member.ID = name(), pick("a", "b", "m1", "m2", uri())
	case KindHealth, KindLeaveDead:
		c.Safe = c.Kind == KindLeaveDead && r.Intn(2) == 0
		for range r.Intn(4) {
			c.Verdicts = append(c.Verdicts, Verdict{Group: name(), Member: pick("a", "b", "m1", uri()),
				Joined: uint64(r.Intn(60)), Health: Health(r.Intn(2)), Reason: pick("", "refused")})
		}
	case KindPutNode, KindPutNamedNode:
		c.Node = Node{ID: pick("n1", "n2", "n3"), PyroAddress: pick("h1:1", "h2:1"), RaftAddress: "h:2", HTTPAddress: "h:3", Version: "v1", Removed: r.Intn(2) == 0}
		if c.Kind == KindPutNamedNode {
			c.Node.ID, c.Node.Name = pick("n1", "n5", "n6"), pick("", "a", "b") // two of them are never removed
		}
	case KindRemoveNode:
		if r.Intn(20) > 0 { // rare, since it is for ever
			c.Kind = KindNoop
		} else {
			c.Node.ID = pick("n1", "n2", "n3", "n4")
		}
	case KindSubscribe:
		c.Subscriber = Subscriber{URI: uri(), Serializer: pick("", "json"), Policy: pick("", "block"), Queue: r.Intn(3), Owner: pick("n1", "n2")}
		for range r.Intn(4) {
			c.Subscriber.Patterns = append(c.Subscriber.Patterns, pick("x", "y", "z"))
		}
	case KindUnsubscribe:
		c.Name, c.IfModified = uri(), uint64(max(0, r.Intn(100)-70))
		for range r.Intn(3) {
			c.Names = append(c.Names, pick("x", "y", "z"))
		}
	case KindAssign:
		for range r.Intn(4) {
			c.Assignments = append(c.Assignments, Assignment{uri(), uint64(r.Intn(60)), pick("n1", "n2", "n3")})
		}
	case KindSetFormat:
		c.Format = uint8(r.Intn(4))
	case KindGrantLease:
		c.Lease = Lease{ID: pick("l1", "l2", "l3"), TTL: time.Duration(1+r.Intn(3)) * time.Second}
	case KindEndLeases:
		c.Names = []string{pick("l1", "l2", "l3"), pick("l1", "l4")}[:r.Intn(3)]
	case KindLock:
		c.Name, c.Lease.ID, c.URI, c.Safe = pick("x", "y"), pick("l1", "l2", "l3"), pick("v1", "v2"), r.Intn(2) == 0
	case KindUnlock:
		c.Name, c.Lease.ID = pick("x", "y"), pick("l1", "l2", "l3")
	case KindTransact:
		c.Lease.ID = pick("", "l1", "l2", "l3")
		for range r.Intn(2) {
			c.Conditions = append(c.Conditions, Condition{pick(name(), "x"), r.Intn(2) == 0, uint64(max(0, r.Intn(90)-30))})
		}
		for range r.Intn(4) {
			for {
				if step := randomCommand(r); step.Kind.isStep() {
					step.Session, step.Sequence, step.Floor = "", 0, 0
					c.Steps = append(c.Steps, step)
					break
				}
			}
		}
	case KindPutTopic:
		c.Name, c.Settings = topic(), pick("", "s")
		c.Limits = Limits{
			Age:    []time.Duration{0, 3 * time.Microsecond, time.Hour}[r.Intn(3)],
			Bytes:  []uint64{0, 1, 150_000}[r.Intn(3)],
			Events: uint64(max(0, r.Intn(30)-10)),
		}
	case KindRemoveTopics:
		if r.Intn(4) == 0 {
			c.Names = []string{topic(), topic()}
		}
	case KindAppend:
		c.Name, c.Expect = topic(), uint64(max(0, r.Intn(60)-40))
		for range r.Intn(4) {
			e := NewEvent{Key: pick("", "k"), Data: make([]byte, r.Intn(30))}
			if r.Intn(2) == 0 {
				e.ID = fmt.Sprint(r.Intn(200))
			}
			if r.Intn(10) == 0 {
				e.Data = make([]byte, 40_000)
			}
			c.Events = append(c.Events, e)
		}
	case KindPurge:
		c.Name, c.Number = topic(), uint64(r.Intn(100))
	case KindPutCursor:
		c.Name = topic()
		c.Cursor = &Cursor{Name: pick("c", "d"), Next: uint64(r.Intn(4)), Delivery: Delivery{pick("", uri()), "json", r.Intn(3), pick("", "z")}}
	case KindAck:
		c.Name, c.Cursor = topic(), &Cursor{Name: pick("c", "d", "e")}
		for range r.Intn(3) {
			first := uint64(r.Intn(100))
			c.Cursor.Acked = append(c.Cursor.Acked, Range{first, first + uint64(r.Intn(10)) - 1})
		}
	case KindRemoveCursor:
		c.Name, c.Cursor = topic(), &Cursor{Name: pick("c", "d", "e", "f")}
	case KindDiskFull, KindDiskFree:
		c.Node.ID = pick("n1", "n5") // one of them is never removed
	case KindPutDocument:
		c.Name, c.Settings, c.Expect = pick("x", "y"), pick("", "one", "two"), uint64(max(0, r.Intn(60)-40))
	case KindStartNode:
		c.Node.ID = pick("n1", "n2", "n3", "n4")
		for range r.Intn(4) {
			c.Incarnations = append(c.Incarnations, uint64(r.Intn(5)))
		}
	}
	return c
}

// verdictsThatFit lets about half of the random verdicts and assignments speak of members and
// subscribers that are there.
func verdictsThatFit(r *rand.Rand, v *View, commands []Command) {
	var all []Verdict
	for g := range v.Groups("") {
		for _, m := range g.Members {
			all = append(all, Verdict{Group: g.Name, Member: m.ID, Joined: m.Joined})
		}
	}
	subscribers := slices.Collect(v.Subscribers())
	for _, c := range commands {
		for i := range c.Assignments {
			if len(subscribers) > 0 && r.Intn(2) == 0 {
				s := subscribers[r.Intn(len(subscribers))]
				c.Assignments[i].Subscriber, c.Assignments[i].Assigned = s.URI, s.Assigned
			}
		}
		for i := range c.Verdicts {
			if len(all) > 0 && r.Intn(2) == 0 {
				fit := all[r.Intn(len(all))]
				fit.Health, fit.Reason = c.Verdicts[i].Health, c.Verdicts[i].Reason
				c.Verdicts[i] = fit
			}
		}
	}
}
