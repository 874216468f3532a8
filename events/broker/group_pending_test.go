package broker

import (
	"slices"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// TestPendingSet follows the events of a subscription from one subscriber to the next.
func TestPendingSet(t *testing.T) {
	t.Parallel()
	c := &FakeCluster{t: t, State: fsm.New()}
	apply := func(cmd fsm.Command) {
		t.Helper()
		if r, err := c.Apply(cmd); err != nil || r.Code != fsm.OK {
			t.Fatalf("%+v: %+v, %v", cmd, r, err)
		}
	}
	apply(fsm.Command{Kind: fsm.KindSetFormat, Format: fsm.Format})
	apply(fsm.Command{Kind: fsm.KindPutTopic, Name: "t"})
	apply(fsm.Command{Kind: fsm.KindPutCursor, Name: "t", Cursor: &fsm.Cursor{Name: "c", Next: 1}})
	for range 5 {
		apply(fsm.Command{Kind: fsm.KindAppend, Name: "t", Events: []fsm.NewEvent{{Data: []byte("x")}}})
	}
	ack := func(first, last uint64) {
		t.Helper()
		apply(fsm.Command{Kind: fsm.KindAck, Name: "t", Cursor: &fsm.Cursor{Name: "c", Acked: []fsm.Range{{First: first, Last: last}}}})
	}
	var h pendingSet
	now := time.Unix(1000, 0)
	a, b := new(member), new(member)
	learn := func() {
		t.Helper()
		if !h.sync(c.State.View(), "t", "c") {
			t.Fatal("the subscription is gone")
		}
	}
	want := func(when string, number uint64, later time.Duration) {
		t.Helper()
		n, at := h.available(now)
		if wantAt := now.Add(later); n != number || later == 0 && !at.IsZero() || later != 0 && !at.Equal(wantAt) {
			t.Errorf("%s: got event %d or a wait until %v, want %d and %v", when, n, at, number, wantAt)
		}
	}
	claim := func(number uint64, to *member, until time.Duration, want int) {
		t.Helper()
		got := 0
		if x := h.claim(number, to, now, now.Add(until)); x != nil {
			x.attempts++
			got = x.attempts
		}
		if got != want {
			t.Errorf("claim %d: got try %d, want %d", number, got, want)
		}
	}
	learn()
	want("at first", 1, 0)
	claim(1, a, time.Minute, 1)
	claim(1, b, time.Minute, 0)
	claim(2, b, 2*time.Minute, 1)
	claim(3, a, 3*time.Minute, 1)
	want("with three handed out", 4, 0)

	old := c.State.View()
	ack(2, 2)
	ack(4, 5)
	learn()
	h.sync(old, "t", "c") // a question that began before
	claim(2, a, time.Minute, 0)
	claim(4, a, time.Minute, 0)
	want("with the others acknowledged", 0, time.Minute)

	now = now.Add(time.Minute)
	want("when the time of one is over", 1, 0)
	claim(1, b, time.Minute, 2)
	h.extend([]fsm.Range{{First: 1, Last: 9}}, b, now.Add(time.Hour))
	want("when its next subscriber keeps it", 0, 2*time.Minute)
	h.release(a, now.Add(time.Second))
	want("when the subscriber of the other is gone", 0, time.Second)

	ack(1, 3)
	learn()
	if want("when all are acknowledged", 0, 0); len(h.deliveries) > 0 {
		t.Errorf("when all are acknowledged: got %+v", h.deliveries)
	}
	apply(fsm.Command{Kind: fsm.KindRemoveCursor, Name: "t", Cursor: &fsm.Cursor{Name: "c"}})
	if h.sync(c.State.View(), "t", "c") {
		t.Error("got a subscription that was removed")
	}
}

// TestPendingSetBounded: events that nobody acknowledges fill no memory, and block nobody who does.
func TestPendingSetBounded(t *testing.T) {
	t.Parallel()
	h := pendingSet{first: 1, last: 1 << 40, cursor: fsm.Cursor{Name: "c", Next: 1}}
	now := time.Unix(1000, 0)
	m := new(member)
	for n, _ := h.available(now); n > 0; n, _ = h.available(now) {
		for range 100 {
			h.claim(n, m, now, now.Add(time.Minute))
			n++
		}
	}
	if len(h.deliveries) != protocol.MaxInFlight || !slices.IsSortedFunc(h.deliveries, func(a, b pendingDelivery) int { return int(a.number) - int(b.number) }) {
		t.Errorf("got %d handouts, want %d in their order", len(h.deliveries), protocol.MaxInFlight)
	}
	if n, _ := h.available(now.Add(time.Minute)); n != 1 {
		t.Errorf("a minute later: got event %d, want 1", n)
	}
}

// TestPendingSetOfDeadSubscribers: without receipts, an event counts as tried only if it seems to kill
// one subscriber after the other.
func TestPendingSetOfDeadSubscribers(t *testing.T) {
	t.Parallel()
	h := pendingSet{first: 1, last: 3, cursor: fsm.Cursor{Name: "c", Next: 1}}
	now := time.Unix(1000, 0)
	for deaths, tries := range [][3]int{{0, 0, 0}, {0, 0, 0}, {1, 0, 0}, {2, 0, 0}} {
		m := new(member)
		for i, want := range tries {
			x := h.claim(uint64(i+1), m, now, now.Add(time.Minute))
			if x.received = false; x.attempts != want {
				t.Errorf("event %d after %d deaths: got %d attempts, want %d", i+1, deaths, x.attempts, want)
			}
		}
		h.release(m, now)
	}
}

// An acknowledgement may come through any node, so the leader sees it only in its next view.  A view
// in which the event is purged as well no longer shows that it was acknowledged.
func TestAcknowledgedEventIsNotLostToPurge(t *testing.T) {
	t.Parallel()
	c := &FakeCluster{t: t, State: fsm.New()}
	apply := func(cmd fsm.Command) {
		t.Helper()
		if r, err := c.Apply(cmd); err != nil || r.Code != fsm.OK {
			t.Fatalf("%+v: %+v, %v", cmd, r, err)
		}
	}
	apply(fsm.Command{Kind: fsm.KindSetFormat, Format: fsm.Format})
	apply(fsm.Command{Kind: fsm.KindPutTopic, Name: "t"})
	apply(fsm.Command{Kind: fsm.KindPutCursor, Name: "t", Cursor: &fsm.Cursor{Name: "c", Next: 1}})
	apply(fsm.Command{Kind: fsm.KindAppend, Name: "t", Events: []fsm.NewEvent{{Data: []byte("x")}, {Data: []byte("y")}}})
	leader := &cursor{cursors: &cursors{durable: &durable{host: &host{cluster: &FakeNode{c: c}}}}, id: cursorID{"t", "c"}}
	leader.syncLocked(c.State.View())
	subscriber := &member{cursor: leader}
	leader.pending.claim(1, subscriber, time.Now(), time.Now().Add(time.Hour))

	apply(fsm.Command{Kind: fsm.KindAck, Name: "t", Cursor: &fsm.Cursor{Name: "c", Acked: []fsm.Range{{First: 1, Last: 1}}}})
	subscriber.Close()
	apply(fsm.Command{Kind: fsm.KindPurge, Name: "t", Number: 3})
	leader.syncLocked(c.State.View())
	if lost := leader.pending.lost; lost != 1 {
		t.Errorf("got %d lost events, want only the second one", lost)
	}
}

// TestRetainFromAnAwaitedSession: a worker whose connection broke again before it learned its new key
// still reclaims its job, but a worker with an earlier attempt does not.
func TestRetainFromAnAwaitedSession(t *testing.T) {
	t.Parallel()
	now := time.Now()
	h := pendingSet{first: 1, last: 1}
	unknown, returned := new(member), &member{ackWait: time.Minute}
	x := h.claim(1, unknown, now, now.Add(time.Minute))
	x.attempts, x.received = 2, true
	job := protocol.Hold{Offset: 1, Attempt: 2, Left: time.Minute}
	if h.retain(returned, job, now) {
		t.Error("the job was taken from a subscriber that is connected")
	}
	unknown.awaited = true
	if h.retain(returned, protocol.Hold{Offset: 1, Attempt: 1}, now) {
		t.Error("an earlier attempt has got the job")
	}
	if !h.retain(returned, job, now) {
		t.Error("the job was not reclaimed")
	}
}
