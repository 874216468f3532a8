package broker

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
)

// testRun makes a run of events whose messages are their numbers.
func testRun(first, n int) *routed {
	events := make([]protocol.Submission, n)
	for i := range events {
		e := testEvent(first + i)
		events[i] = protocol.Submission{Topic: e.Topic, Serializer: e.Serializer, Payload: e.Payload}
	}
	return newRun("t", events).numbered(protocol.PublisherID{1}, uint64(first), time.Unix(1, 0))
}

// takeSome takes at most n events, as a text with the losses before them.
func takeSome(q *queue, n int) (got []string) {
	t := q.take(nil, n, 1<<20)
	if t.lost > 0 {
		got = append(got, fmt.Sprint("lost ", t.lost))
	}
	for _, run := range t.events {
		for e := range run.events {
			v, err := e.Message()
			if err != nil || v != any(int64(e.Sequence)) {
				got = append(got, fmt.Sprintf("event %d with message %v, %v", e.Sequence, v, err))
				continue
			}
			got = append(got, fmt.Sprint(v))
		}
	}
	return got
}

// TestQueueOfRuns holds a queue that gets events in runs to what one does that gets them one by
// one.
func TestQueueOfRuns(t *testing.T) {
	t.Parallel()
	for _, policy := range []protocol.Policy{protocol.DropOldest, protocol.DropNew, protocol.Block} {
		t.Run(string(policy), func(t *testing.T) {
			t.Parallel()
			for seed := range uint64(tier.Samples(40)) {
				random := rand.New(rand.NewPCG(seed, 0))
				capacity := 1 + random.IntN(20)
				var dropped, droppedSingly int
				runs := newQueue(policy, capacity, func(_ dropReason, n int) { dropped += n })
				singly := newQueue(policy, capacity, func(_ dropReason, n int) { droppedSingly += n })
				next := 1
				for range 40 {
					n := 1 + random.IntN(30)
					if policy == protocol.Block && random.IntN(10) == 0 {
						n = blockHeadroom
					}
					runs.put(testRun(next, n))
					for i := range n {
						singly.put(testRun(next+i, 1))
					}
					next += n
					most := 1 + random.IntN(40)
					got, want := takeSome(runs, most), takeSome(singly, most)
					if !slices.Equal(got, want) || dropped != droppedSingly || runs.waiting() != singly.waiting() || runs.isFull() != singly.isFull() {
						t.Fatalf("seed %d, capacity %d: got %q and %d waiting, %d dropped\nwant %q and %d, %d", seed, capacity,
							got, runs.waiting(), dropped, want, singly.waiting(), droppedSingly)
					}
				}
				runs.discard(dropGone)
				if runs.bytes != 0 || runs.count != 0 {
					t.Fatalf("an empty queue has %d events of %d bytes", runs.count, runs.bytes)
				}
			}
		})
	}
}

// TestPartOfRun has a part keep no more memory than twice its own.
func TestPartOfRun(t *testing.T) {
	t.Parallel()
	all := testRun(1, 1000)
	if part := all.first(10); cap(part.messages) > len(all.messages)/10 {
		t.Errorf("10 of 1000 events keep %d of %d bytes", cap(part.messages), len(all.messages))
	}
	if part := all.first(900); &part.messages[0] != &all.messages[0] {
		t.Error("900 of 1000 events were copied")
	}
}

// TestLateRun publishes events of which some came before.
func TestLateRun(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := NewFakeCluster(t, "a")
		n := c.Node("a")
		stream := n.listen(map[string]any{"topics": []any{"t"}})
		for _, numbers := range [][2]int{{1, 3}, {2, 3}, {1, 2}, {5, 2}} { // first, count
			var events []protocol.Submission
			for i := range numbers[1] {
				e := testEvent(numbers[0] + i)
				events = append(events, protocol.Submission{Topic: "t", Serializer: e.Serializer, Payload: e.Payload})
			}
			if err := n.Broker.router.publish(t.Context(), protocol.PublisherID{1}, uint64(numbers[0]), events); err != nil {
				t.Fatal(err)
			}
		}
		if got, want := n.read(stream, 6), numbers(1, 6); fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("got %v, want %v", got, want)
		}
		if late := n.Broker.Stats().Dropped[dropLate]; late != 4 {
			t.Errorf("%d events counted as late, want 4", late)
		}
	})
}

// TestOutboundRun sends a run for more callbacks than an item takes, between two others.
func TestOutboundRun(t *testing.T) {
	t.Parallel()
	b := New(Options{})
	p := b.peers.get("other")
	p.open = true
	p.send(testRun(1, 5), "", false)
	many := testRun(6, 2)
	for i := range maxTargets + 1 {
		p.send(many, fmt.Sprint("PYRO:x@h:", i), false)
	}
	p.put(many)
	p.send(testRun(8, 1), "", false)
	in, err := parsePeerBatch((&link{peer: p}).pack().body)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, item := range in.items {
		got = append(got, fmt.Sprintf("%d+%d %v %v %d", item.event.Sequence, item.event.count, item.streams, item.continued, len(item.targets)))
	}
	want := []string{"1+5 true false 0", "6+1 true false 500", "6+1 false true 1", "7+1 true false 500", "7+1 false true 1", "8+1 true false 0"}
	if !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
	if p.events != 0 || p.bytes != 0 || p.queued != 8 {
		t.Errorf("%d events of %d bytes are left, of %d", p.events, p.bytes, p.queued)
	}
}

// TestStreamsShareBatches has the bytes of a batch not copied for each stream.
func TestStreamsShareBatches(t *testing.T) {
	t.Parallel()
	e := testRun(1, 100)
	a, b := (&taken{events: []*routed{e}}).batch(), (&taken{events: []*routed{e}}).batch()
	if &a[0] != &b[0] {
		t.Error("two streams got batches of their own")
	}
	parsed, err := protocol.ParseBatch(a)
	if err != nil {
		t.Fatal(err)
	}
	if events, err := readAll(&parsed); err != nil || len(events) != 100 || events[99].Sequence != 100 {
		t.Errorf("got %d events, %v", len(events), err)
	}
}

// events iterates over the run.
func (r *routed) events(yield func(protocol.Event) bool) {
	e := r.Event
	for at := 0; at < len(r.messages); e.Sequence++ {
		e.Payload, at = protocol.CutMessage(r.messages, at)
		if !yield(e) {
			return
		}
	}
}
