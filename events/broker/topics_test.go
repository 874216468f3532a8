package broker_test

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/events/broker"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// startStandalone serves an event server of its own, and returns a client of it.
func startStandalone(t *testing.T) (*events.Client, *broker.Standalone) {
	t.Helper()
	b := broker.New(broker.Options{})
	s := broker.NewStandalone(b.Changes)
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
	var running sync.WaitGroup
	running.Go(func() { b.Run(ctx, s) })
	t.Cleanup(func() { cancel(); running.Wait() })
	<-b.Started()
	net := newFakeNet(t)
	net.Serve("n1:9090", b.Servant())
	return net.client("n1:9090"), s
}

func mustCreate(t *testing.T, c *events.Client, topic string, o events.TopicOptions) {
	t.Helper()
	if err := c.CreateTopic(t.Context(), topic, o); err != nil {
		t.Fatal(err)
	}
}

func mustAppend(t *testing.T, c *events.Client, topic string, list ...events.NewEvent) (last uint64) {
	t.Helper()
	last, err := c.Append(t.Context(), topic, list...)
	if err != nil {
		t.Fatal(err)
	}
	return last
}

// readTopic returns "number id key message" of the events from a number on, of which there must be
// n.
func readTopic(t *testing.T, c *events.Client, topic string, from uint64, n int) (list []string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	for len(list) < n {
		read, err := c.Read(ctx, topic, from)
		if err != nil {
			t.Fatalf("after %q: %v", list, err)
		}
		for _, e := range read {
			v, err := e.Message()
			if err != nil {
				t.Fatal(err)
			}
			list = append(list, fmt.Sprintf("%d %s %s %v", e.Number, e.ID, e.Key, v))
			from = e.Number + 1
		}
	}
	return list
}

func TestDurableTopic(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, _ := startStandalone(t)
		mustCreate(t, c, "Orders", events.TopicOptions{Keep: time.Hour, MaxEvents: 3, Settings: "mine"})
		if last := mustAppend(t, c, "orders", events.NewEvent{ID: "a", Key: "k", Message: "one"}, events.NewEvent{Message: 2}); last != 2 {
			t.Errorf("got last event %d, want 2", last)
		}
		if last := mustAppend(t, c, "ORDERS", events.NewEvent{ID: "a", Message: "again"}); last != 1 {
			t.Errorf("event with a known id: got number %d, want 1", last)
		}
		mustAppend(t, c, "orders", events.NewEvent{Message: []byte{0, 0xff}}, events.NewEvent{Message: map[string]any{"four": nil}})
		if got, want := readTopic(t, c, "orders", 1, 3), []string{"2   2", "3   [0 255]", "4   map[four:<nil>]"}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
		for number, want := range map[uint64]uint64{1: 2, 3: 3} { // the first event is gone
			if e, err := c.ReadOne(t.Context(), "orders", number); err != nil || e.Number != want {
				t.Errorf("read event %d alone: got %d, %v, want %d", number, e.Number, err, want)
			}
		}
		got, err := c.TopicStatus(t.Context(), "orders")
		want := events.TopicStatus{Topic: "orders", Keep: time.Hour, MaxEvents: 3, Settings: "mine", First: 2, Last: 4, Bytes: got.Bytes, Cluster: got.Cluster}
		if got.Subscriptions = nil; err != nil || !reflect.DeepEqual(got, want) || got.Bytes < 100 {
			t.Errorf("got %+v, %v, want %+v", got, err, want)
		}
		if n, err := c.Purge(t.Context(), "orders", 4); err != nil || n != 2 {
			t.Errorf("purge: got %d, %v, want 2", n, err)
		}
		if got, want := readTopic(t, c, "orders", 1, 1), []string{"4   map[four:<nil>]"}; !slices.Equal(got, want) {
			t.Errorf("after the purge: got %q, want %q", got, want)
		}
		for _, want := range []bool{true, false} {
			if removed, err := c.RemoveTopic(t.Context(), "orders"); err != nil || removed != want {
				t.Errorf("remove: got %v, %v, want %v", removed, err, want)
			}
		}
	})
}

// TestListDurable finds a durable topic that nobody has published to or subscribes to.
func TestListDurable(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, _ := startStandalone(t)
		mustCreate(t, c, "orders", events.TopicOptions{})
		mustCreate(t, c, "quiet", events.TopicOptions{})
		mustAppend(t, c, "orders", events.NewEvent{Message: 1}, events.NewEvent{Message: 2})
		got, err := c.Topics(t.Context())
		if want := []events.TopicInfo{{Pattern: "orders", Kind: "durable", Published: 2}, {Pattern: "quiet", Kind: "durable"}}; err != nil || !slices.Equal(got, want) {
			t.Errorf("got %+v, %v, want %+v", got, err, want)
		}
	})
}

func TestAppendAt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, _ := startStandalone(t)
		mustCreate(t, c, "log", events.TopicOptions{})
		if last, err := c.AppendAt(t.Context(), "log", 1, events.NewEvent{Message: "a"}, events.NewEvent{Message: "b"}); err != nil || last != 2 {
			t.Errorf("got %d, %v, want 2", last, err)
		}
		_, err := c.AppendAt(t.Context(), "log", 2, events.NewEvent{Message: "late"})
		if conflict, ok := errors.AsType[*events.ConflictError](err); !ok || conflict.Last != 2 || core.OutcomeOf(err) != core.CallNotExecuted {
			t.Errorf("got %v, want a conflict with event 2", err)
		}
		if got, want := readTopic(t, c, "log", 1, 2), []string{"1   a", "2   b"}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

// TestDurableRefused: each mistake has an error that says what to do, and a caller can look for.
func TestDurableRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, s := startStandalone(t)
		mustCreate(t, c, "full", events.TopicOptions{})
		for _, kind := range []fsm.Kind{fsm.KindPutNamedNode, fsm.KindDiskFull} {
			if _, err := s.Apply(t.Context(), fsm.Command{Kind: kind, Node: fsm.Node{ID: "n-b02aaedf", Name: "n2"}}); err != nil {
				t.Fatal(err)
			}
		}
		ctx := t.Context()
		appendTo := func(topic string, e ...events.NewEvent) func() error {
			return func() error { _, err := c.Append(ctx, topic, e...); return err }
		}
		large := make([]byte, events.MaxDurableBytes)
		local := new(core.LocalError)
		for _, tt := range []struct {
			name string
			do   func() error
			is   error // nil for a mistake that is found here
			text string
		}{
			{"unknown topic", appendTo("none", events.NewEvent{}), events.ErrUnknownTopic, `events: topic "none": it was not created, or is removed`},
			{"full disk", appendTo("full", events.NewEvent{}), events.ErrDiskFull, `events: topic "full": the disk of node n2 is full: free some of it; "pyro-cluster status" says how`},
			{"no events", appendTo("full"), nil, "0 events: want 1 to 1000"},
			{"large message", appendTo("full", events.NewEvent{Message: append(large, 1)}), nil, fmt.Sprint("want at most ", events.MaxDurableBytes)},
			{"large call", appendTo("full", events.NewEvent{Message: large[:600_000]}, events.NewEvent{Message: large[:600_000]}), nil, fmt.Sprintf("want at most %d together", events.MaxAppendBytes)},
			{"long id", appendTo("full", events.NewEvent{ID: strings.Repeat("x", 256)}), nil, "ID of 256 bytes"},
			{"message of no type", appendTo("full", events.NewEvent{Message: make(chan int)}), nil, "message: "},
			{"name of a topic", appendTo("$cluster.name", events.NewEvent{}), nil, "are the cluster's own"},
			{"wildcard", func() error { return c.CreateTopic(ctx, "a.*", events.TopicOptions{}) }, nil, "is a wildcard"},
			{"read", func() error { _, err := c.Read(ctx, "none", 1); return err }, events.ErrUnknownTopic, "not created"},
			{"status", func() error { _, err := c.TopicStatus(ctx, "none"); return err }, events.ErrUnknownTopic, "not created"},
			{"purge", func() error { _, err := c.Purge(ctx, "none", 1); return err }, events.ErrUnknownTopic, "not created"},
		} {
			err := tt.do()
			if err == nil || !strings.Contains(err.Error(), tt.text) {
				t.Errorf("%s: got %v, want %q", tt.name, err, tt.text)
			}
			if tt.is != nil && !errors.Is(err, tt.is) || tt.is == nil && !errors.As(err, &local) {
				t.Errorf("%s: got %T, want %v", tt.name, err, tt.is)
			}
			if got := core.OutcomeOf(err); got != core.CallNotExecuted {
				t.Errorf("%s: got outcome %v, want not executed", tt.name, got)
			}
		}
		if _, err := s.Apply(ctx, fsm.Command{Kind: fsm.KindDiskFree, Node: fsm.Node{ID: "n-b02aaedf"}}); err != nil {
			t.Fatal(err)
		}
		mustAppend(t, c, "full", events.NewEvent{Message: large[:events.MaxDurableBytes-5]})
	})
}

// TestReadWaits: a reader gets an event that is appended later, at any node.
func TestReadWaits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		cluster := broker.NewFakeCluster(t, "n1", "n2")
		at1, _ := cluster.Node("n1").Serve()
		at2, _ := cluster.Node("n2").Serve()
		writer, reader := newTestClient(t, cluster.Net, at1), newTestClient(t, cluster.Net, at2)
		mustCreate(t, writer, "slow", events.TopicOptions{})
		got := make(chan []string)
		go func() { got <- readTopic(t, reader, "slow", 1, 2) }()
		cluster.Await("the reader", func() bool { return cluster.Node("n2").Broker.HasReader("slow") })
		mustAppend(t, writer, "slow", events.NewEvent{Message: 1})
		mustAppend(t, writer, "slow", events.NewEvent{Message: 2})
		if got, want := <-got, []string{"1   1", "2   2"}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

// TestAppendSurvivesNode: an append whose answer is lost is sent to another node, and happens once.
func TestAppendSurvivesNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		cluster := broker.NewFakeCluster(t, "n1", "n2")
		at1, _ := cluster.Node("n1").Serve()
		at2, _ := cluster.Node("n2").Serve()
		c := newTestClient(t, cluster.Net, at1, at2)
		mustCreate(t, c, "sure", events.TopicOptions{})
		var once sync.Once
		cluster.Appended = func(by *broker.FakeNode) { once.Do(func() { by.Daemon.Close() }) }
		mustAppend(t, c, "sure", events.NewEvent{Message: "once"})
		mustAppend(t, c, "sure", events.NewEvent{Message: "last"})
		if got, want := readTopic(t, c, "sure", 1, 2), []string{"1   once", "2   last"}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

// TestPublishToDurable: what is published to a durable topic is kept, and those who subscribe hear
// it once, at any node.
func TestPublishToDurable(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		cluster := broker.NewFakeCluster(t, "n1", "n2")
		at1, _ := cluster.Node("n1").Serve()
		at2, _ := cluster.Node("n2").Serve()
		c, other := newTestClient(t, cluster.Net, at1), newTestClient(t, cluster.Net, at2)
		mustCreate(t, c, "kept", events.TopicOptions{})
		var subs []*events.Subscription
		for _, by := range []*events.Client{c, other} {
			subs = append(subs, mustSubscribe(t, by, events.SubscribeOptions{Topics: []string{"kept", "*", "$replicated.*"}}))
		}
		mustCreate(t, c, "log", events.TopicOptions{Settings: events.ObjectLog})
		mustAppend(t, c, "log", events.NewEvent{Message: 0})
		for _, command := range []fsm.Command{
			{Kind: fsm.KindPutTopic, Name: "$replicated.bank"},
			{Kind: fsm.KindAppend, Name: "$replicated.bank", Events: []fsm.NewEvent{{Data: []byte{broker.MsgpackID, 0}}}},
		} {
			if r, err := cluster.Apply(command); err != nil || r.Code != fsm.OK {
				t.Fatal(r, err)
			}
		}
		if err := c.Publish(t.Context(), "Kept", 1); err != nil {
			t.Fatal(err)
		}
		for i := 2; i <= 4; i++ { // one call
			if err := c.PublishAsync(t.Context(), []string{"kept", "now"}[i%2], i); err != nil {
				t.Fatal(err)
			}
		}
		if err := c.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		if _, err := cluster.Node("n2").Call("publish", []any{"kept"}, 5, "id5", "key"); err != nil {
			t.Fatal(err)
		}
		mustAppend(t, other, "kept", events.NewEvent{ID: "id5"}, events.NewEvent{Message: 6})
		if got, want := readTopic(t, c, "kept", 1, 5), []string{"1   1", "2   2", "3   4", "4 id5 key 5", "5   6"}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
		for i, s := range subs {
			var got []int64
			losses := 0
			for range 6 {
				got = append(got, next(t, s, &losses).(int64))
			}
			now := slices.Index(got, 3) // another topic, which has an order of its own
			if got = slices.Delete(got, now, now+1); !slices.Equal(got, []int64{1, 2, 4, 5, 6}) || losses > 0 {
				t.Errorf("subscriber %d: got %v and 3 at %d, with %d losses, want 1 2 4 5 6", i, got, now, losses)
			}
		}
	})
}

// TestPublishSurvivesNode: an event whose publisher got no answer is kept once, and the publisher
// learns of it.
func TestPublishSurvivesNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		cluster := broker.NewFakeCluster(t, "n1", "n2")
		at1, _ := cluster.Node("n1").Serve()
		at2, _ := cluster.Node("n2").Serve()
		c := newTestClient(t, cluster.Net, at1, at2)
		mustCreate(t, c, "kept", events.TopicOptions{})
		var once sync.Once
		cluster.Appended = func(by *broker.FakeNode) { once.Do(func() { by.Daemon.Close() }) }
		for _, message := range []string{"first", "last"} {
			if err := c.Publish(t.Context(), "kept", message); err != nil {
				t.Errorf("%s: %v", message, err)
			}
		}
		if got, want := readTopic(t, c, "kept", 1, 2), []string{"1   first", "2   last"}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

// TestPublishToFullDisk: a durable topic that cannot take an event does not fail others.
func TestPublishToFullDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, s := startStandalone(t)
		mustCreate(t, c, "kept", events.TopicOptions{})
		if _, err := s.Apply(t.Context(), fsm.Command{Kind: fsm.KindDiskFull, Node: fsm.Node{ID: "n2"}}); err != nil {
			t.Fatal(err)
		}
		for _, topic := range []string{"kept", "now"} {
			if err := c.PublishAsync(t.Context(), topic, 1); err != nil {
				t.Fatal(err)
			}
		}
		if err := c.Publish(t.Context(), "now", 2); err != nil {
			t.Errorf("another topic: got %v, want none", err)
		}
		if err := c.Publish(t.Context(), "KEPT", 2); !errors.Is(err, events.ErrDiskFull) {
			t.Errorf("got %v, want a full disk", err)
		}
		if err := c.Flush(t.Context()); !errors.Is(err, events.ErrDiskFull) {
			t.Errorf("flush: got %v, want a full disk", err)
		}
	})
}

// TestPublishOfPython: the limits of a message depend on its topic, and ids are for durable ones.
// Current subscribers are told of what is too large for them.
func TestPublishOfPython(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		cluster := broker.NewFakeCluster(t, "n1")
		at, _ := cluster.Node("n1").Serve()
		c := newTestClient(t, cluster.Net, at)
		mustCreate(t, c, "kept", events.TopicOptions{})
		s := mustSubscribe(t, c, events.SubscribeOptions{Topics: []string{"kept"}})
		large := make([]byte, events.MaxEventBytes)
		for _, tt := range []struct {
			name string
			args []any
			want string // part of the error's text; empty for no error
		}{
			{"large message", []any{"kept", large}, ""},
			{"too large message", []any{"kept", make([]byte, events.MaxDurableBytes)}, fmt.Sprintf("want at most %d", events.MaxDurableBytes)},
			{"large message for others", []any{[]any{"kept", "now"}, large}, "want at most 131072"},
			{"id for others", []any{[]any{"kept", "now"}, 1, "id"}, "id and key are for topics that were created"},
			{"id that is no text", []any{"kept", 1, 5}, "id and key: want strings"},
			{"to both", []any{[]any{"kept", "now"}, 2}, ""},
		} {
			_, err := cluster.Node("n1").Call("publish", tt.args...)
			if tt.want == "" && err != nil || tt.want != "" && (err == nil || !strings.Contains(err.Error(), tt.want)) {
				t.Errorf("%s: got %v, want %q", tt.name, err, tt.want)
			}
		}
		losses := 0
		if got := next(t, s, &losses); got != int64(2) || losses != 1 {
			t.Errorf("got %v after %d losses, want 2 after the loss of the large event", got, losses)
		}
		if got := readTopic(t, c, "kept", 2, 1); got[0] != "2   2" {
			t.Errorf("got %q, want event 2", got)
		}
	})
}
