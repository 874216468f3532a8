package segments

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"reflect"
	"slices"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// node is a state machine with its files.
type node struct {
	t     *testing.T
	state *fsm.State
	files *Files
	index uint64
}

func newNode(t *testing.T) *node {
	t.Helper()
	n := &node{t: t, state: fsm.New()}
	n.open(t.TempDir())
	n.apply(fsm.Command{Kind: fsm.KindSetFormat, Format: fsm.Format})
	return n
}

func (n *node) open(path string) {
	n.t.Helper()
	f, err := Open(path)
	if err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(func() { f.Close() })
	n.files = f
	n.state.Store(func(writes []fsm.Write) {
		if err := n.files.Write(writes); err != nil {
			n.t.Error(err)
		}
	})
}

func (n *node) apply(commands ...fsm.Command) {
	n.t.Helper()
	entry, err := fsm.EncodeEntry(commands)
	if err != nil {
		n.t.Fatal(err)
	}
	n.index++
	results, err := n.state.Apply(n.index, entry)
	if err != nil {
		n.t.Fatal(err)
	}
	for i, r := range results {
		if r.Code != fsm.OK {
			n.t.Fatalf("apply %+v: code %d", commands[i], r.Code)
		}
	}
}

// publish appends events of a size, with the numbers from first to last.
func (n *node) publish(topic string, first, last, size int) {
	n.t.Helper()
	for i := first; i <= last; i++ {
		n.apply(fsm.Command{Kind: fsm.KindAppend, Name: topic, Events: []fsm.NewEvent{{Data: data(i, size)}}})
	}
}

func data(number, size int) []byte {
	return bytes.Repeat([]byte{byte(number)}, size)
}

// topic returns a topic and its segments.
func (n *node) topic(name string) (fsm.Topic, []fsm.Segment) {
	n.t.Helper()
	t, ok := n.state.View().Topic(name)
	if !ok {
		n.t.Fatalf("no topic %q", name)
	}
	return t, slices.Collect(t.Segments(0))
}

// want checks that all events from first to last can be read, in pieces.
func (n *node) want(topic string, first, last, size int) {
	n.t.Helper()
	t, _ := n.topic(topic)
	next := first
	for {
		events, damage := n.files.Read(&t, uint64(next), 3*size)
		if damage != nil {
			n.t.Fatalf("read %q from %d: %v", topic, next, damage)
		}
		if len(events) == 0 {
			break
		}
		for _, e := range events {
			if e.Number != uint64(next) || !bytes.Equal(e.Data, data(next, size)) {
				n.t.Fatalf("read %q: got event %d with %d bytes of %d, want %d with %d", topic, e.Number, len(e.Data), e.Data[0], next, size)
			}
			next++
		}
	}
	if next != last+1 {
		n.t.Errorf("read %q from %d: got events before %d, want %d", topic, first, next, last+1)
	}
}

func TestReadInAnyOrder(t *testing.T) {
	t.Parallel()
	const count, size = 300, 3000
	n := newNode(t)
	n.apply(fsm.Command{Kind: fsm.KindPutTopic, Name: "t"})
	n.publish("t", 1, count, size)
	topic, segments := n.topic("t")
	for i := range count {
		number := count - i*37%count
		events, damage := n.files.Read(&topic, uint64(number), 1)
		if damage != nil || events[0].Number != uint64(number) || !bytes.Equal(events[0].Data, data(number, size)) {
			t.Fatalf("event %d: got %d events, %v", number, len(events), damage)
		}
		clear(n.files.places)
		if start, _ := n.files.nearest(ID{topic.Created, 1}, &segments[0], uint64(number)); (number-int(start))*size > 2*readBytes {
			t.Fatalf("a read of event %d begins at %d", number, start)
		}
	}
}

// small has a topic begin a new segment after each 64 KiB.
var small = fsm.Limits{Bytes: 1 << 30 / 1024}

func TestRead(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.apply(fsm.Command{Kind: fsm.KindPutTopic, Name: "t", Limits: small})
	n.publish("t", 1, 100, 3000)
	if _, s := n.topic("t"); len(s) < 4 {
		t.Fatalf("got %d segments, want several", len(s))
	}
	n.want("t", 1, 100, 3000)
	n.want("t", 57, 100, 3000)
	n.want("t", 101, 100, 3000)
	topic, _ := n.topic("t")
	for _, maxBytes := range []int{0, 1, 3000, 10_000, 1 << 20} {
		events, damage := n.files.Read(&topic, 40, maxBytes)
		if want := min(max(1, (maxBytes+3025)/3026), 61); damage != nil || len(events) != want {
			t.Errorf("read with %d bytes: got %d events, %v, want %d", maxBytes, len(events), damage, want)
		}
	}
	n.publish("t", 101, 103, 200_000) // larger than what is read at a time
	n.want("t", 101, 103, 200_000)

	n.apply(fsm.Command{Kind: fsm.KindPutTopic, Name: "large"})
	n.publish("large", 1, 5, 200_000)
	n.want("large", 4, 5, 200_000) // which begins in the midst of a segment
}

func TestRemoved(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	for _, name := range []string{"a", "b"} {
		n.apply(fsm.Command{Kind: fsm.KindPutTopic, Name: name, Limits: small})
		n.publish(name, 1, 100, 3000)
	}
	_, before := n.topic("a")
	b, _ := n.topic("b")
	n.apply(fsm.Command{Kind: fsm.KindPurge, Name: "a", Number: 60})
	n.apply(fsm.Command{Kind: fsm.KindRemoveTopics, Names: []string{"b"}})
	select {
	case <-n.files.Removed:
	default:
		t.Error("Removed has no token")
	}
	if err := n.files.Delete(); err != nil {
		t.Fatal(err)
	}
	a, after := n.topic("a")
	for _, s := range before {
		_, want := a.Segment(s.First)
		if _, err := os.Stat(n.files.file(ID{a.Created, s.First})); want != (err == nil) {
			t.Errorf("segment %d of %d to %d: %v, want file %t", s.First, after[0].First, a.Last, err, want)
		}
	}
	if _, err := os.Stat(n.files.file(ID{Topic: b.Created})); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("directory of the removed topic: got %v", err)
	}
	n.want("a", 60, 100, 3000)
	n.publish("a", 101, 110, 3000)
	n.want("a", 101, 110, 3000)
}

// restart gives n the state of a snapshot, and files as a process finds them that begins with it.
func (n *node) restart(snapshot []byte) {
	n.t.Helper()
	n.open(n.files.path)
	n.install(snapshot)
}

func (n *node) install(snapshot []byte) {
	n.t.Helper()
	if err := n.state.Restore(bytes.NewReader(snapshot)); err != nil {
		n.t.Fatal(err)
	}
	if err := n.files.Compare(n.state.View()); err != nil {
		n.t.Fatal(err)
	}
}

func (n *node) snapshot() []byte {
	n.t.Helper()
	var b bytes.Buffer
	if err := n.state.View().Persist(&b); err != nil {
		n.t.Fatal(err)
	}
	return b.Bytes()
}

// fill gets what n lacks from another node, and returns how many bytes that were.
func (n *node) fill(from *node) (bytes uint64) {
	n.t.Helper()
	for _, id := range n.files.Missing() {
		for _, g := range n.files.lacks(id) {
			p := g.Span
			b, err := from.files.Part(id, p)
			if err != nil {
				n.t.Fatalf("part %v of %v: %v", p, id, err)
			}
			if err := n.files.Fill(id, p.From, b); err != nil {
				n.t.Fatal(err)
			}
			bytes += p.To - p.From
		}
		n.check(id, true)
	}
	return bytes
}

func (n *node) check(id ID, want bool) {
	n.t.Helper()
	for t := range n.state.View().Topics("") {
		if s, ok := t.Segment(id.Segment); ok && t.Created == id.Topic {
			if got, err := n.files.Check(id, &s); got != want || err != nil {
				n.t.Errorf("check %v: got %t, %v, want %t", id, got, err, want)
			}
			return
		}
	}
	n.t.Errorf("no segment %v", id)
}

// TestSnapshotOfLeader follows a node that falls behind twice before it gets what it lacks, and
// goes on behind the gaps meanwhile.
func TestSnapshotOfLeader(t *testing.T) {
	t.Parallel()
	leader, follower := newNode(t), newNode(t)
	both := func(f func(n *node)) { f(leader); f(follower) }
	both(func(n *node) {
		n.apply(fsm.Command{Kind: fsm.KindPutTopic, Name: "t", Limits: small})
		n.publish("t", 1, 10, 3000)
	})
	leader.publish("t", 11, 15, 3000)
	follower.install(leader.snapshot())
	both(func(n *node) { n.publish("t", 16, 17, 3000) })
	leader.publish("t", 18, 18, 3000)
	follower.install(leader.snapshot())
	both(func(n *node) { n.publish("t", 19, 19, 3000) })

	topic, s := follower.topic("t")
	id := ID{topic.Created, 1}
	const event = 3026
	want := []gap{{Span: Span{10 * event, 15 * event}}, {Span: Span{17 * event, 18 * event}}}
	if got := follower.files.lacks(id); !reflect.DeepEqual(got, want) {
		t.Errorf("lacks: got %v, want %v", got, want)
	}
	for _, from := range []uint64{11, 18} {
		if events, damage := follower.files.Read(&topic, from, 1); damage == nil {
			t.Errorf("read what is missing: got event %d", events[0].Number)
		}
	}
	if b, err := follower.files.Part(id, Span{14 * event, 16 * event}); err != ErrMissing {
		t.Errorf("part that is missing: got %d bytes, %v", len(b), err)
	}
	if b, err := follower.files.Part(id, Span{15 * event, 17 * event}); err != nil || len(b) != 2*event {
		t.Errorf("part between the gaps: got %d bytes, %v", len(b), err)
	}

	follower.restart(leader.snapshot())
	if got := follower.files.lacks(id); !reflect.DeepEqual(got, want) {
		t.Errorf("lacks after a restart: got %v, want %v", got, want)
	}
	if got := follower.fill(leader); got != 6*event {
		t.Errorf("got %d bytes from the leader, want %d", got, 6*event)
	}
	follower.want("t", 1, 19, 3000)
	if err := follower.files.Save(); err != nil {
		t.Error(err)
	}
	follower.restart(leader.snapshot())
	if got := follower.files.Missing(); len(got) > 0 {
		t.Errorf("missing in the end: got %v; %d segments", got, len(s))
	}
}

func TestDamagedFiles(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name   string
		bad    uint64 // events
		damage func(path string) error
	}{
		{"flipped bit", 1, func(path string) error {
			b, err := os.ReadFile(path)
			if err == nil {
				b[5000] ^= 4
				err = os.WriteFile(path, b, 0o600)
			}
			return err
		}},
		{"short", 9, func(path string) error { return os.Truncate(path, 5000) }},
		{"zeros", 9, func(path string) error { return errors.Join(os.Truncate(path, 3026), os.Truncate(path, 10*3026)) }},
		{"missing", 10, os.Remove},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			good, bad := newNode(t), newNode(t)
			for _, n := range []*node{good, bad} {
				n.apply(fsm.Command{Kind: fsm.KindPutTopic, Name: "t"})
				n.publish("t", 1, 10, 3000)
			}
			topic, _ := bad.topic("t")
			id := ID{topic.Created, 1}
			if err := tt.damage(bad.files.file(id)); err != nil {
				t.Fatal(err)
			}
			events, damage := bad.files.Read(&topic, 2, 1<<20)
			if damage == nil || damage.ID != id {
				t.Errorf("read: got %d events, %v, want damage of %v", len(events), damage, id)
			}
			bad.check(id, false)
			if b, err := bad.files.Part(id, Span{0, 10 * 3026}); err != ErrMissing {
				t.Errorf("damaged part for another node: got %d bytes, %v, want %v", len(b), err, ErrMissing)
			}
			if got, want := bad.fill(good), tt.bad*3026; got != want {
				t.Errorf("got %d bytes from the other node, want %d", got, want)
			}
			bad.want("t", 1, 10, 3000)
		})
	}
}

// TestDamagedList has every segment checked when nobody knows any more what is missing.
func TestDamagedList(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.apply(fsm.Command{Kind: fsm.KindPutTopic, Name: "t", Limits: small})
	n.publish("t", 1, 50, 3000)
	if err := os.WriteFile(n.files.path+"/"+missingFile, []byte("12345678[]"), 0o600); err != nil {
		t.Fatal(err)
	}
	n.restart(n.snapshot())
	_, s := n.topic("t")
	if got := n.files.Missing(); len(got) != len(s) {
		t.Errorf("in doubt: got %v, want %d segments", got, len(s))
	}
	for _, id := range n.files.Missing() {
		n.check(id, true)
	}
	if got := n.files.Missing(); len(got) > 0 {
		t.Errorf("in doubt after a look at all: got %v", got)
	}
}

// TestCrash begins with the files that a crash has left: some are newer than the snapshot, and some
// were removed after it.
func TestCrash(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.apply(fsm.Command{Kind: fsm.KindPutTopic, Name: "t", Limits: small})
	n.apply(fsm.Command{Kind: fsm.KindPutTopic, Name: "gone"})
	n.publish("t", 1, 50, 3000)
	n.publish("gone", 1, 1, 3000)
	snapshot, index := n.snapshot(), n.index
	after := func() {
		n.publish("t", 51, 100, 3000)
		n.apply(fsm.Command{Kind: fsm.KindPurge, Name: "t", Number: 30})
		n.apply(fsm.Command{Kind: fsm.KindRemoveTopics, Names: []string{"gone"}})
	}
	after()
	if err := n.files.Delete(); err != nil {
		t.Fatal(err)
	}
	leftover := ID{5, 1} // no topic of the state
	for _, id := range []ID{leftover, {1 << 40, 1}} {
		if err := errors.Join(os.Mkdir(n.files.file(ID{Topic: id.Topic}), 0o700), os.WriteFile(n.files.file(id), []byte("x"), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	n.restart(snapshot)
	if got := n.files.Missing(); len(got) != 2 {
		t.Errorf("missing after the restart: got %v, want the first segments of both topics", got)
	}
	n.index = index
	after()
	if got := n.files.Missing(); len(got) > 0 {
		t.Errorf("missing when the log is applied: got %v", got)
	}
	if err := errors.Join(n.files.Delete(), n.files.Clean(n.state.View())); err != nil {
		t.Fatal(err)
	}
	n.want("t", 30, 100, 3000)
	topic, segments := n.topic("t")
	sizes, err := n.files.sizes(topic.Created)
	if err != nil || len(sizes) != len(segments) {
		t.Errorf("files of the topic: got %v, %v, want %d", sizes, err, len(segments))
	}
	var names []string
	dirs, err := os.ReadDir(n.files.path)
	for _, d := range dirs {
		names = append(names, d.Name())
	}
	if want := []string{name(topic.Created), name(1 << 40), missingFile}; !slices.Equal(names, want) {
		t.Errorf("directory: got %q, %v, want %q", names, err, want)
	}
}

// TestSuspended loses what is applied after a snapshot of the leader is on disk and before the
// state machine has it.  That is found out, with the snapshot or without it.
func TestSuspended(t *testing.T) {
	t.Parallel()
	for _, installed := range []bool{true, false} {
		t.Run(fmt.Sprint("installed=", installed), func(t *testing.T) {
			t.Parallel()
			leader, follower := newNode(t), newNode(t)
			both := func(first, last int) {
				leader.publish("t", first, last, 100)
				follower.publish("t", first, last, 100)
			}
			leader.apply(fsm.Command{Kind: fsm.KindPutTopic, Name: "t"})
			follower.apply(fsm.Command{Kind: fsm.KindPutTopic, Name: "t"})
			both(1, 5)
			follower.files.Suspend()
			both(6, 8)
			if installed {
				follower.install(leader.snapshot())
			} else if err := follower.files.Resume(); err != nil {
				t.Fatal(err)
			}
			both(9, 9)
			follower.restart(leader.snapshot())
			if got := follower.fill(leader); got != 3*126 {
				t.Errorf("got %d bytes from the leader, want %d", got, 3*126)
			}
			follower.want("t", 1, 9, 100)
		})
	}
}

func TestSync(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	for i := range 3 * maxSyncs {
		name := fmt.Sprint("t", i)
		n.apply(fsm.Command{Kind: fsm.KindPutTopic, Name: name})
		n.publish(name, 1, 1, 100)
	}
	n.apply(fsm.Command{Kind: fsm.KindRemoveTopics, Names: []string{"t7"}})
	if err := errors.Join(n.files.Delete(), n.files.Sync()); err != nil {
		t.Error(err)
	}
	if len(n.files.dirty) > 0 {
		t.Errorf("dirty after Sync: got %v", n.files.dirty)
	}
}

// Segments leave the page cache when they are synced and enough events have followed.
func TestSpareCache(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.apply(fsm.Command{Kind: fsm.KindPutTopic, Name: "t"})
	n.publish("t", 1, 3, 100)
	for i, step := range []struct {
		since int64 // bytes that are written before the sync
		want  int
	}{{0, 1}, {cachedBytes - 1, 1}, {1, 0}} {
		n.files.written.Add(step.since)
		if err := n.files.Sync(); err != nil || len(n.files.cached) != step.want {
			t.Errorf("sync %d: got %d segments in the cache, %v, want %d", i, len(n.files.cached), err, step.want)
		}
	}
	n.want("t", 1, 3, 100)
}
