package broker

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topic"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
)

func TestAcrossNodes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := NewFakeCluster(t, "a", "b", "c")
		streams := map[string]string{}
		for id, n := range c.nodes {
			streams[id] = n.listen(map[string]any{"topics": []any{"News", "new*"}, "expressions": []any{"n.*"}})
		}
		l := newListener(t, c.Net)
		c.Node("b").MustCall("subscribe", []any{"news", "NEWS"}, l.proxy())
		c.Node("c").MustCall("subscribeMatch", "ne", l.proxy())
		for i := 1; i <= 10; i++ {
			c.Node("a").MustCall("publish", "NEWS", int64(i))
		}
		l.await(t, numbers(1, 10)...)
		for id, n := range c.nodes {
			if got := n.read(streams[id], 10); !reflect.DeepEqual(got, numbers(1, 10)) {
				t.Errorf("stream at %s: got %v, want 1 to 10, each once", id, got)
			}
		}
		c.Node("a").MustCall("unsubscribe", []any{"news", "ne", "never subscribed"}, l.proxy())
		c.Node("a").MustCall("publish", []any{"news", "other"}, int64(11))
		c.Node("a").read(streams["a"], 1)
		if _, ok := c.State.View().Subscriber(l.uri.String()); ok || len(l.heard()) != 10 {
			t.Errorf("after unsubscribe: still there %v, heard %v", ok, l.heard())
		}
	})
}

// Values arrive as what they are, whatever serializer the publisher has.
func TestMessageKinds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := NewFakeCluster(t, "a", "b")
		l := newListener(t, c.Net)
		c.Node("b").MustCall("subscribe", "t", l.proxy())
		for _, v := range []any{nil, "text", []byte("bytes"), 1.5, []any{int64(1)}, map[string]any{"k": "v"}} {
			c.Node("a").MustCall("publish", "t", v)
			awaitThat(t, fmt.Sprintf("message %v", v), func() bool { return len(l.heard()) == 1 })
			got := l.heard()[0]
			if b, ok := v.([]byte); ok { // serpent's form of bytes
				v = b
			}
			if err := python.Convert(new(any), got); err != nil || v != nil && got == nil {
				t.Errorf("published %v: got %v, %v", v, got, err)
			}
			l.mu.Lock()
			l.got = nil
			l.mu.Unlock()
		}
	})
}

func TestPolicies(t *testing.T) {
	t.Parallel()
	tests := []struct {
		policy protocol.Policy
		want   []any
	}{
		{protocol.DropOldest, append([]any{"lost 5 "}, numbers(6, 8)...)},
		{protocol.DropNew, append(numbers(1, 3), "lost 5 ")},
		{protocol.Disconnect, []any{"lost 4 queue full"}},
	}
	for _, tc := range tests {
		t.Run(string(tc.policy), func(t *testing.T) {
			t.Parallel()
			q := newQueue(tc.policy, 3, func(dropReason, int) {})
			for i := 1; i <= 8; i++ {
				q.put(testEvent(i))
			}
			if got := contents(q); !reflect.DeepEqual(got, tc.want) {
				t.Errorf("8 events into a queue of 3: got %v, want %v", got, tc.want)
			}
		})
	}
}

func testEvent(i int) *routed {
	s, _ := python.SerializerByName("msgpack")
	payload, _ := s.AppendValue(nil, int64(i))
	return newRouted(protocol.Event{Topic: "t", Time: time.Unix(1, 0), Sequence: uint64(i), Serializer: s.ID(), Payload: payload})
}

func contents(q *queue) []any {
	var got []any
	for {
		t := q.take(nil, 100, 1<<20)
		if t.lost > 0 {
			got = append(got, fmt.Sprintf("lost %d %s", t.lost, t.reason))
		}
		for _, e := range t.events {
			v, _ := e.Message()
			got = append(got, v)
		}
		if len(t.events) == 0 {
			return got
		}
	}
}

// A queue is bounded by bytes, too.
func TestQueueBytes(t *testing.T) {
	t.Parallel()
	q := newQueue(protocol.DropOldest, protocol.MaxQueue, func(dropReason, int) {})
	big := newRouted(protocol.Event{Topic: "t", Payload: make([]byte, protocol.MaxEventBytes)})
	for range 3 * maxQueueBytes / protocol.MaxEventBytes {
		q.put(big)
	}
	if q.bytes > maxQueueBytes || q.waiting() == 0 {
		t.Errorf("queue holds %d bytes in %d events, want at most %d", q.bytes, q.waiting(), maxQueueBytes)
	}
}

// Publishers wait for a subscriber with the policy Block, whatever node it is at, and for nobody
// else.
func TestBlock(t *testing.T) {
	t.Parallel()
	for _, at := range []string{"a", "b"} {
		t.Run("subscriber at "+at, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := NewFakeCluster(t, "a", "b")
				stream := c.Node(at).listen(map[string]any{"topics": []any{"t"}, "policy": "block", "queue": int64(2)})
				published := make(chan int, 10)
				go func() {
					defer close(published)
					for i := 1; i <= 6; i++ {
						if _, err := c.Node("a").Call("publish", "t", int64(i)); err != nil {
							return
						}
						published <- i
					}
				}()
				c.Await("one that fits", func() bool { return len(published) == 1 })
				// The second fills the queue: its publisher waits, those of other topics do not.
				c.Await("a full queue", func() bool { return c.Node(at).Broker.Stats().Queued == 2 })
				c.Node("a").MustCall("publish", "other", nil)
				if n := len(published); n != 1 {
					t.Errorf("%d calls of publish returned, want 1: the queue of 2 is full", n)
				}
				if got := c.Node(at).read(stream, 6); !reflect.DeepEqual(got, numbers(1, 6)) {
					t.Errorf("got %v, want all of 1 to 6", got)
				}
				for range published {
				}
			})
		})
	}
}

// A callback whose node dies is called by another one; events are delivered once, in order, and the
// gap is told.
func TestTakeOver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := NewFakeCluster(t, "a", "b", "c")
		l := newListener(t, c.Net)
		c.Node("b").MustCall("subscribe", "t", l.proxy())
		c.Node("a").MustCall("publish", "t", int64(1))
		l.await(t, int64(1))
		c.Node("b").SetSilent(true)
		c.Await("another owner", func() bool {
			sub, _ := c.State.View().Subscriber(l.uri.String())
			return sub.Owner != "b"
		})
		c.awaitRefreshed()
		c.Node("a").MustCall("publish", "t", int64(2))
		c.Node("c").MustCall("publish", "t", int64(3))
		awaitThat(t, "both events", func() bool { return len(l.heard()) >= 4 })
		if got := l.heard(); got[1] != "lost -1" || len(got) != 4 {
			t.Errorf("heard %v, want 1, a gap, and then 2 and 3", got)
		}
	})
}

// A node that was away comes back and delivers nothing that others have taken over, though it has
// events in its queue.
func TestFence(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := NewFakeCluster(t, "a", "b", "c")
		l := newListener(t, c.Net)
		l.hold = make(chan struct{})
		c.Node("b").MustCall("subscribe", "t", l.proxy())
		for i := 1; i <= 3; i++ {
			c.Node("b").MustCall("publish", "t", int64(i))
		}
		c.Await("a call under way", func() bool { return c.Node("b").Broker.Stats().Queued == 2 })
		c.Node("b").SetSilent(true)
		c.Await("another owner", func() bool {
			sub, _ := c.State.View().Subscriber(l.uri.String())
			return sub.Owner != "b"
		})
		c.awaitRefreshed()
		c.Node("a").MustCall("publish", "t", int64(4))
		held := l.hold
		l.mu.Lock()
		l.hold = nil
		l.mu.Unlock()
		awaitThat(t, "event of the new owner", func() bool { return slices.Contains(l.heard(), any(int64(4))) })
		close(held)
		c.Node("b").SetSilent(false)
		c.Await("old owner drops what it has", func() bool { return c.Node("b").Broker.Stats().Dropped[dropMoved] >= 2 })
		if got := l.heard(); slices.Contains(got, any(int64(2))) || slices.Contains(got, any(int64(3))) {
			t.Errorf("heard %v: want nothing of the old owner after the new one began", got)
		}
	})
}

// A node that stops hands its callbacks over and ends its streams, and loses nothing of what it
// has.
func TestDrain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := NewFakeCluster(t, "a", "b")
		l := newListener(t, c.Net)
		b := c.Node("b")
		b.MustCall("subscribe", "t", l.proxy())
		stream := b.listen(map[string]any{"topics": []any{"t"}})
		b.MustCall("publish", "t", int64(1))
		b.Broker.Drain(t.Context())
		if got := b.read(stream, 2); len(got) != 2 || got[0] == nil {
			t.Errorf("stream: got %v, want the event that waited and why it ended", got)
		}
		if _, err := b.Call("open_stream", map[string]any{"topics": "t"}); err == nil {
			t.Error("a node that stops opened a stream")
		}
		sub, _ := c.State.View().Subscriber(l.uri.String())
		if sub.Owner != "a" {
			t.Errorf("owner is %s, want a", sub.Owner)
		}
		l.await(t, int64(1))
		b.Stop()
		c.Node("a").MustCall("publish", "t", int64(2))
		awaitThat(t, "the event after", func() bool { return slices.Contains(l.heard(), any(int64(2))) })
	})
}

// A node that is started again knows nothing of what the others want, and learns it.
func TestRestartLearnsInterest(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := NewFakeCluster(t, "a", "b")
		stream := c.Node("a").listen(map[string]any{"topics": []any{"t"}})
		c.Node("b").Stop()
		b := c.start("b")
		c.Await("interest", func() bool {
			b.Broker.peers.mu.Lock()
			defer b.Broker.peers.mu.Unlock()
			p := b.Broker.peers.nodes["a"]
			return p != nil && p.interestVersion > 0
		})
		b.MustCall("publish", "t", int64(1))
		got := c.Node("a").read(stream, 1)
		if len(got) < 2 || !strings.HasPrefix(fmt.Sprint(got[0]), "lost 0 node b ") || !slices.Contains(got, any(int64(1))) {
			t.Errorf("got %v, want that events may be lost, and the event of the node that was restarted", got)
		}
	})
}

// Events for a node that cannot be reached are not kept for ever; its subscribers learn that they
// missed some.
func TestCutLink(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := NewFakeCluster(t, "a", "b")
		a, b := c.Node("a"), c.Node("b")
		stream := b.listen(map[string]any{"topics": []any{"t"}})
		b.SetSilent(true)
		for i := 1; i <= 3; i++ {
			a.MustCall("publish", "t", int64(i))
		}
		c.Await("node given up", func() bool { return a.Broker.Stats().Peers == 0 })
		b.SetSilent(false)
		c.Await("node is back", func() bool { return a.Broker.Stats().Peers == 1 })
		c.Await("interest", func() bool {
			a.Broker.peers.mu.Lock()
			defer a.Broker.peers.mu.Unlock()
			return a.Broker.peers.nodes["b"].interestVersion > 0
		})
		a.MustCall("publish", "t", int64(4))
		got := b.read(stream, 1)
		if len(got) != 2 || !strings.HasPrefix(fmt.Sprint(got[0]), "lost 0 node a") || got[1] != any(int64(4)) {
			t.Errorf("got %v, want that events were lost, and 4", got)
		}
	})
}

// A node that does not know yet that a callback was taken over sends its events to the wrong one,
// which passes them on.
func TestPassedOn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := NewFakeCluster(t, "a", "b")
		l := newListener(t, c.Net)
		c.Node("b").MustCall("subscribe", "t", l.proxy())
		e := testEvent(1).Event
		e.Publisher = protocol.PublisherID{1}
		body := append([]byte{peerVersion}, make([]byte, 16)...)
		body = append(body, 1, 0, byte(interestSame), 1, 0, 1)
		if _, err := c.Node("a").Broker.Message(t.Context(), "late", e.Append(varint.AppendBytes(body, l.uri.String()))); err != nil {
			t.Fatal(err)
		}
		l.await(t, int64(1))
	})
}

// A callback that is too slow for the policy Disconnect loses its subscription, and can subscribe
// again.
func TestCallbackDisconnected(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := NewFakeCluster(t, "a")
		l := newListener(t, c.Net)
		l.hold = make(chan struct{})
		a := c.Node("a")
		a.MustCall("subscribe", "t", l.proxy(), "disconnect", int64(1))
		a.MustCall("publish", "t", int64(1))
		c.Await("a call under way", func() bool { s := a.Broker.Stats(); return s.Callbacks == 1 && s.Queued == 0 })
		a.MustCall("publish", "t", int64(2))
		a.MustCall("publish", "t", int64(3))
		close(l.hold)
		c.Await("end of the subscription", func() bool { return a.Broker.Stats().Callbacks == 0 })
		if _, ok := c.State.View().Subscriber(l.uri.String()); ok {
			t.Error("the subscriber is still in the state")
		}
		a.MustCall("subscribe", "t", l.proxy())
		a.MustCall("publish", "t", int64(4))
		l.await(t, int64(1), int64(4))
	})
}

// What a node passes on may come back to where it was published, after later events; it is not
// delivered then.
func TestPassedBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := NewFakeCluster(t, "a")
		l := newListener(t, c.Net)
		a := c.Node("a")
		a.MustCall("subscribe", "t", l.proxy())
		a.MustCall("publish", "t", int64(1))
		a.MustCall("publish", "t", int64(2))
		e := testEvent(1).Event
		e.Publisher, e.Sequence = a.Broker.id, 1
		body := append([]byte{peerVersion}, make([]byte, 16)...)
		body = append(body, 1, 0, byte(interestSame), 1, 0, 1)
		if _, err := a.Broker.Message(t.Context(), "other", e.Append(varint.AppendBytes(body, l.uri.String()))); err != nil {
			t.Fatal(err)
		}
		a.MustCall("publish", "t", int64(3))
		l.await(t, int64(1), int64(2), "lost 1", int64(3))
	})
}

// A subscriber that subscribes again can change its policy; what waits for it stays in order.
func TestReconfigure(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := NewFakeCluster(t, "a")
		l := newListener(t, c.Net)
		l.hold = make(chan struct{})
		a := c.Node("a")
		a.MustCall("subscribe", "t", l.proxy(), "drop-new", int64(10))
		a.MustCall("publish", "t", int64(1))
		c.Await("a call under way", func() bool { s := a.Broker.Stats(); return s.Callbacks == 1 && s.Queued == 0 })
		a.MustCall("publish", "t", int64(2))
		a.MustCall("subscribe", "u", l.proxy(), "drop-new", int64(2))
		for i := 3; i <= 5; i++ {
			a.MustCall("publish", []any{"t", "u"}[i%2], int64(i))
		}
		close(l.hold)
		l.await(t, int64(1), int64(2), int64(3))
		a.MustCall("publish", "t", int64(6))
		l.await(t, int64(1), int64(2), int64(3), "lost 2", int64(6))
	})
}

// An event that another one of its publisher has overtaken is not delivered, and its subscriber is
// told.
func TestOvertaken(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := NewFakeCluster(t, "a")
		n := c.Node("a")
		stream := n.listen(map[string]any{"topics": []any{"t"}})
		event := func(sequence int) protocol.Event {
			e := testEvent(sequence).Event
			e.Publisher = protocol.PublisherID{1}
			return e
		}
		deliver := func(run byte, sequence int) {
			e := event(sequence)
			body := append([]byte{peerVersion}, make([]byte, 16)...)
			body[1] = run
			body = append(body, 1, 0, byte(interestSame), 1, itemStreams, 0)
			if _, err := n.Broker.Message(t.Context(), fmt.Sprint("node", run), e.Append(body)); err != nil {
				t.Fatal(err)
			}
		}
		deliver(1, 2)
		deliver(2, 1) // by another way, and late
		deliver(3, 3)
		if got, want := n.read(stream, 2), []any{int64(2), "lost 1 ", int64(3)}; !reflect.DeepEqual(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}

// An event that comes by another node than those before of its publisher tells of a loss if it is
// not the next one.
func TestPublisherMoved(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := NewFakeCluster(t, "a")
		n := c.Node("a")
		stream := n.listen(map[string]any{"topics": []any{"t"}})
		batches := map[string]byte{}
		from := func(node string, sequence int) {
			batches[node]++
			e := testEvent(sequence).Event
			e.Publisher = protocol.PublisherID{1}
			body := append([]byte{peerVersion}, make([]byte, 16)...)
			copy(body[1:], node)
			body = append(body, batches[node], 0, byte(interestSame), 1, itemStreams, 0)
			if _, err := n.Broker.Message(t.Context(), node, e.Append(body)); err != nil {
				t.Fatal(err)
			}
		}
		from("x", 3)
		from("x", 5) // others may have heard 4
		from("y", 6)
		from("x", 8)
		if err := n.Broker.router.publish(t.Context(), protocol.PublisherID{1}, 9, []protocol.Submission{{Topic: "t", Serializer: MsgpackID, Payload: []byte{9}}}); err != nil {
			t.Fatal(err)
		}
		if err := n.Broker.router.publish(t.Context(), protocol.PublisherID{1}, 12, []protocol.Submission{{Topic: "t", Serializer: MsgpackID, Payload: []byte{12}}}); err != nil {
			t.Fatal(err)
		}
		from("y", 20)
		if err := n.Broker.router.publish(t.Context(), protocol.PublisherID{1}, 30, []protocol.Submission{{Topic: "t", Serializer: MsgpackID, Payload: []byte{30}}}); err != nil {
			t.Fatal(err)
		}
		lost := "lost 0 " + publisherMoved
		want := []any{int64(3), int64(5), int64(6), lost, int64(8), int64(9), int64(12), lost, int64(20), lost, int64(30)}
		if got := n.read(stream, 8); !reflect.DeepEqual(got, want) {
			t.Errorf("got  %v\nwant %v", got, want)
		}
	})
}

func TestClusterTopics(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := NewFakeCluster(t, "a", "b")
		stream := c.Node("b").listen(map[string]any{"topics": []any{protocol.TopicName, protocol.TopicMember}})
		everything := c.Node("b").listen(map[string]any{"topics": []any{">"}, "expressions": []any{".*"}})
		a := c.Node("a")
		for _, cmd := range []fsm.Command{
			{Kind: fsm.KindRegister, Name: "bank", URI: "PYRO:x@h:1"},
			{Kind: fsm.KindJoin, Name: "group", Member: fsm.Member{ID: "m", URI: "PYRO:m@h:1"}},
			{Kind: fsm.KindRemove, Names: []string{"bank"}},
			{Kind: fsm.KindPutNode, Node: fsm.Node{ID: "z"}},
			{Kind: fsm.KindRemoveNode, Node: fsm.Node{ID: "z"}},
		} {
			if _, err := a.Apply(t.Context(), cmd); err != nil {
				t.Fatal(err)
			}
		}
		var actions []string
		for _, v := range c.Node("b").read(stream, 5) {
			e, _ := v.(map[string]any)
			actions = append(actions, fmt.Sprint(e["action"]))
		}
		if want := []string{"registered", "joined", "removed", "node joined", "node removed"}; !slices.Equal(actions, want) {
			t.Errorf("actions %v, want %v", actions, want)
		}
		a.MustCall("publish", "t", int64(1))
		if got := c.Node("b").read(everything, 1); !reflect.DeepEqual(got, numbers(1, 1)) {
			t.Errorf("a subscriber to everything got %v, want only what programs publish", got)
		}
	})
}

func TestBadCalls(t *testing.T) {
	t.Parallel()
	const callback = "PYRO:x@listener:1"
	tests := []struct {
		name, method string
		args         []any
		want         string
	}{
		{"no topic", "publish", []any{"", nil}, "topic"},
		{"wildcard", "publish", []any{"a.*", nil}, "a.*"},
		{"cluster's topic", "publish", []any{protocol.TopicName, nil}, "$cluster"},
		{"number as topic", "publish", []any{int64(3), nil}, "string"},
		{"list with a number", "publish", []any{[]any{"a", int64(3)}, nil}, "string"},
		{"too large", "publish", []any{"a", strings.Repeat("x", protocol.MaxEventBytes)}, "want at most"},
		{"no callback", "subscribe", []any{"a", int64(3)}, "proxy"},
		{"callback by name", "subscribe", []any{"a", "PYRONAME:x"}, "PYRO:object@host:port"},
		{"callback at a socket", "subscribe", []any{"a", "PYRO:x@./u:/tmp/s"}, "PYRO:object@host:port"},
		{"bad URI", "subscribe", []any{"a", "nonsense"}, "uri"},
		{"bad wildcard", "subscribe", []any{"a.>.b", callback}, ">"},
		{"bad expression", "subscribeMatch", []any{"a(", callback}, "a("},
		{"bad policy", "subscribe", []any{"a", callback, "perhaps"}, "drop-oldest"},
		{"bad queue", "subscribe", []any{"a", callback, "", int64(-1)}, "queue"},
		{"huge queue", "subscribe", []any{"a", callback, "", int64(1) << 40}, "queue"},
		{"no options", "open_stream", []any{nil}, "dict"},
		{"no topics", "open_stream", []any{map[string]any{}}, "want 1"},
		{"wait as text", "read_stream", []any{"x", "y"}, "seconds"},
		{"short publisher", "publish_events", []any{[]byte("x"), int64(1), []byte{}}, "16 bytes"},
		{"zero publisher", "publish_events", []any{make([]byte, 16), int64(1), []byte{}}, "publisher"},
		{"torn events", "publish_events", []any{[]byte("0123456789abcdef"), int64(1), []byte{1, 2, 3}}, "malformed"},
	}
	for _, tc := range tests {
		t.Run(tc.name, func(t *testing.T) {
			var err error
			synctest.Test(t, func(t *testing.T) { _, err = NewFakeCluster(t, "a").Node("a").Call(tc.method, tc.args...) })
			if err == nil || !strings.Contains(strings.ToLower(err.Error()), strings.ToLower(tc.want)) {
				t.Errorf("%s%v: got error %v, want one about %q", tc.method, tc.args, err, tc.want)
			}
			if _, ok := errors.AsType[*python.Exception](err); !ok {
				t.Errorf("%s%v: error %T has no class that a Python caller gets", tc.method, tc.args, err)
			}
		})
	}
}

// FuzzPeerBatch takes apart what another node might send.
func FuzzPeerBatch(f *testing.F) {
	b := New(Options{})
	p := b.peers.get("other")
	p.open = true
	p.send(testEvent(1), "PYRO:x@h:1", false)
	pattern, err := topic.Parse("a.*")
	if err != nil {
		f.Fatal(err)
	}
	b.peers.changeInterest([]topic.Pattern{pattern}, true, 1)
	f.Add((&link{peer: p}).pack().body)
	f.Fuzz(func(t *testing.T, body []byte) {
		in, err := parsePeerBatch(body)
		if err == nil && len(in.items)*20 > len(body) {
			t.Errorf("%d items out of %d bytes", len(in.items), len(body))
		}
		parsePeerAnswer(body)
		protocol.ParseBatch(body)
		protocol.ParseSubmissions(body)
	})
}
