package segments

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// The segment of these tests has tenEvents, each of eventBytes on disk.
const (
	tenEvents  = 10
	dataBytes  = 3000
	eventBytes = dataBytes + 26
)

// newCopy returns a node with the topic "t", and the only segment of that.
func newCopy(t *testing.T) (*node, ID) {
	t.Helper()
	n := newNode(t)
	n.apply(fsm.Command{Kind: fsm.KindPutTopic, Name: "t"})
	n.publish("t", 1, tenEvents, dataBytes)
	topic, _ := n.topic("t")
	return n, ID{topic.Created, 1}
}

func (n *node) bytes(id ID) []byte {
	n.t.Helper()
	b, err := os.ReadFile(n.files.file(id))
	if err != nil {
		n.t.Fatal(err)
	}
	return b
}

func (n *node) change(id ID, f func([]byte) []byte) {
	n.t.Helper()
	if err := os.WriteFile(n.files.file(id), f(n.bytes(id)), 0o600); err != nil {
		n.t.Fatal(err)
	}
}

// tear replaces events by zeros.
func (n *node) tear(id ID, numbers ...int) {
	n.t.Helper()
	n.change(id, func(b []byte) []byte {
		for _, number := range numbers {
			clear(b[(number-1)*eventBytes:][:eventBytes])
		}
		return b
	})
}

// readable returns the numbers of the events of "t" that can be read.
func (n *node) readable() (numbers []int) {
	n.t.Helper()
	topic, _ := n.topic("t")
	for i := int(topic.First); i <= int(topic.Last); i++ {
		events, damage := n.files.Read(&topic, uint64(i), 1)
		if damage != nil {
			continue
		}
		if len(events) != 1 || events[0].Number != uint64(i) || !bytes.Equal(events[0].Data, data(i, dataBytes)) {
			n.t.Fatalf("read event %d: got something else, in %d events", i, len(events))
		}
		numbers = append(numbers, i)
	}
	return numbers
}

// Three copies get random damage.  After a repair each has exactly the events that one of them had.
func TestRepairKeepsEveryGoodEvent(t *testing.T) {
	t.Parallel()
	nodes := make([]*node, 3)
	var id ID
	for i := range nodes {
		nodes[i], id = newCopy(t)
	}
	sound := nodes[0].bytes(id)
	for seed := range uint64(40) {
		random := rand.New(rand.NewPCG(seed, 0))
		var want []int
		for _, n := range nodes {
			n.files.forget(id)
			clear(n.files.places)
			clear(n.files.landmarks)
			b := slices.Clone(sound)
			for range 1 + random.IntN(3) {
				switch at := random.IntN(len(b) + 1); random.IntN(3) {
				case 0:
					b = b[:at]
				case 1:
					clear(b[at:min(len(b), at+random.IntN(3*eventBytes))])
				case 2:
					if at < len(b) {
						b[at] ^= 1 << random.IntN(8)
					}
				}
			}
			n.change(id, func([]byte) []byte { return b })
			for at := 0; at+eventBytes <= len(b); at += eventBytes {
				if bytes.Equal(b[at:at+eventBytes], sound[at:at+eventBytes]) {
					want = append(want, at/eventBytes+1)
				}
			}
		}
		slices.Sort(want)
		want = slices.Compact(want)
		for i, n := range nodes {
			err := n.repairer(slices.Delete(slices.Clone(nodes), i, i+1)...).Repair(t.Context(), "t", id)
			if whole := len(want) == tenEvents; whole && err != nil || !whole && !errors.Is(err, ErrLost) {
				t.Errorf("seed %d, node %d: got %v, with good copies of %v", seed, i, err, want)
			}
			if got := n.readable(); !slices.Equal(got, want) {
				t.Fatalf("seed %d, node %d: can read %v, want %v", seed, i, got, want)
			}
		}
	}
}

// A file of another topic has events that are sound each by itself.  Only the checksum of the whole
// segment tells, and only a copy with the right one may replace them.
func TestRepairOfForeignEvents(t *testing.T) {
	t.Parallel()
	n, id := newCopy(t)
	good, _ := newCopy(t)
	torn, _ := newCopy(t)
	torn.tear(id, 4)
	var foreign []byte
	for i := 1; i <= tenEvents; i++ {
		foreign = fsm.AppendEvent(foreign, &fsm.Event{Number: uint64(i), Data: data(99, dataBytes)})
	}
	n.change(id, func([]byte) []byte { return foreign })
	if err := n.repairer(torn).Repair(t.Context(), "t", id); !errors.Is(err, ErrLost) || !bytes.Equal(n.bytes(id), foreign) {
		t.Errorf("repair from a torn copy: got %v, want %v and an unchanged file", err, ErrLost)
	}
	if err := n.repairer(torn, good).Repair(t.Context(), "t", id); err != nil {
		t.Fatal(err)
	}
	n.want("t", 1, tenEvents, dataBytes)
}

// A follower starts after a power cut with a torn file of the right size.  It gets a snapshot of the
// leader, and so never applies the entries again that would have mended the file.
func TestTornFileAfterSnapshot(t *testing.T) {
	t.Parallel()
	leader, id := newCopy(t)
	follower, _ := newCopy(t)
	for _, n := range []*node{leader, follower} {
		n.apply(fsm.Command{Kind: fsm.KindPutTopic, Name: "synced"})
		n.publish("synced", 1, 1, dataBytes)
	}
	own := follower.snapshot()
	for _, n := range []*node{leader, follower} {
		n.publish("t", 11, 12, dataBytes)
	}
	follower.tear(id, 11)
	follower.restart(own)
	follower.files.Suspend()
	follower.install(leader.snapshot())
	follower.restart(leader.snapshot()) // the doubt is on disk
	if got := follower.files.Missing(); !slices.Equal(got, []ID{id}) {
		t.Fatalf("in doubt: got %v, want only %v", got, id)
	}
	if left := follower.repairer(leader).repairAll(t.Context()); left != 0 {
		t.Errorf("missing after the repair: got %d segments", left)
	}
	follower.want("t", 1, 12, dataBytes)
}

// Nobody reads the topic, and the damage is repaired all the same, again and again.
func TestScrub(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n, id := newCopy(t)
		other, _ := newCopy(t)
		r := n.repairer(other)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go r.Run(ctx)
		for _, within := range []time.Duration{5 * time.Minute, 25 * time.Hour} {
			synctest.Wait()
			n.tear(id, 5)
			time.Sleep(within)
			if !bytes.Equal(n.bytes(id), other.bytes(id)) {
				t.Fatalf("the file is still torn after %v", within)
			}
		}
		n.tear(id, 5)
		other.tear(id, 5)
		time.Sleep(25 * time.Hour)
		if wanted, lost := r.Missing(); wanted != 0 || lost != 1 {
			t.Errorf("torn on all nodes: got %d wanted and %d lost segments, want 0 and 1", wanted, lost)
		}
	})
}

// A backup has the good events of a file that was cut off on the only node.
func TestHoldKeepsEventsOfShortFile(t *testing.T) {
	t.Parallel()
	n, id := newCopy(t)
	n.change(id, func(b []byte) []byte { return b[:3*eventBytes+7] })
	var written bytes.Buffer
	if lost, err := n.repairer().Hold().Write(t.Context(), &written, n.state.View()); err != nil || len(lost) != 1 {
		t.Fatalf("got lost %v, %v, want one segment", lost, err)
	}
	if got, want := restored(t, n.state.View(), &written).readable(), []int{1, 2, 3}; !slices.Equal(got, want) {
		t.Errorf("after the restore: can read %v, want %v", got, want)
	}
}

// Events that no node has are named, do not hide those behind them, and stop counting once purged.
func TestLostEvents(t *testing.T) {
	t.Parallel()
	n, id := newCopy(t)
	n.tear(id, 3, 4, tenEvents)
	r := n.repairer()
	if err := r.Repair(t.Context(), "t", id); !errors.Is(err, ErrLost) {
		t.Fatalf("got %v, want %v", err, ErrLost)
	}
	n.publish("t", 11, 11, dataBytes)
	if got, want := n.readable(), []int{1, 2, 5, 6, 7, 8, 9, 11}; !slices.Equal(got, want) {
		t.Errorf("can read %v, want %v", got, want)
	}
	for _, step := range []struct {
		before uint64
		want   []Lost
	}{{2, []Lost{{"t", 3, 4}, {"t", 10, 10}}}, {4, []Lost{{"t", 4, 4}, {"t", 10, 10}}}, {11, nil}} {
		n.apply(fsm.Command{Kind: fsm.KindPurge, Name: "t", Number: step.before})
		wanted, lost := r.Missing()
		if got := r.Lost(); !slices.Equal(got, step.want) || wanted != 0 || lost != min(1, len(got)) {
			t.Errorf("purged before %d: got %v in %d lost and %d wanted segments, want %v", step.before, got, lost, wanted, step.want)
		}
	}
}

// The data of a damaged event is itself a sound event, with a number that would fit.
func TestEventInDamagedEvent(t *testing.T) {
	t.Parallel()
	b := fsm.AppendEvent(nil, &fsm.Event{Number: 1, Data: append(fsm.AppendEvent(nil, &fsm.Event{Number: 2}), 0)})
	end := uint64(len(b))
	b[end-1] ^= 1
	b = fsm.AppendEvent(b, &fsm.Event{Number: 2})
	if got, want := findGaps(b, &fsm.Segment{First: 1, Last: 2}), []gap{{Span{0, end}, 1, 2}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// A node of 541cb90b refuses the request for damaged bytes, and gives the parts that it has.
func TestRepairFromEarlierVersion(t *testing.T) {
	t.Parallel()
	n, id := newCopy(t)
	old, _ := newCopy(t)
	n.tear(id, 2, 9)
	old.change(id, func(b []byte) []byte { return b[:5*eventBytes] })
	r := n.repairer(old)
	ask := r.Ask
	r.Ask = func(ctx context.Context, node string, b []byte) ([]byte, error) {
		if q, _ := parseRequest(b); q.damaged {
			return nil, errors.New("segments: request for bytes")
		}
		return ask(ctx, node, b)
	}
	if err := r.Repair(t.Context(), "t", id); !errors.Is(err, ErrLost) || !slices.Equal(r.Lost(), []Lost{{"t", 9, 9}}) {
		t.Errorf("got %v, lost %v, want only event 9 lost", err, r.Lost())
	}
}
