package broker_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/auth"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/events/broker"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// guarded is a node with rules. Ann may do everything with topics, and joe only what the rules say.
type guarded struct {
	*fakeNet
	t      *testing.T
	state  *broker.Standalone
	dialed int // connections of proxies

	forgetful atomic.Bool // the node does not know yet what joe may do
}

func (w *guarded) ready(ctx context.Context) error {
	if c, _ := acl.CallerFrom(ctx); c.Name == "joe" && w.forgetful.Load() {
		return python.ConnectionClosedError.New("no rules yet")
	}
	return nil
}

var secrets = map[string]string{"ann": "ann:1", "joe": "joe:2"}

// inGuardedTestbed runs a test in virtual time at a node where joe may do these things.
func inGuardedTestbed(t *testing.T, joeMay string, f func(t *testing.T, w *guarded)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		secret, err := auth.Secret(secrets["ann"], secrets["joe"])
		if err != nil {
			t.Fatal(err)
		}
		w := &guarded{fakeNet: newFakeNet(t), t: t}
		w.Daemon.ValidateHandshake = auth.Require(secret)
		b := broker.New(broker.Options{Proxy: core.ProxyOptions{Dial: w.Dial}, Guard: acl.NewGuard(w.rules, acl.GuardOptions{Ready: w.ready})})
		w.broker, w.state = b, broker.NewStandalone(b.Changes)
		w.allow(joeMay)
		ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
		var running sync.WaitGroup
		running.Go(func() { b.Run(ctx, w.state) })
		defer func() { cancel(); running.Wait() }()
		<-b.Started()
		node := w.Serve("n1:9090", b.Servant())
		defer node.Cut()
		if _, err := node.Daemon.Register(broker.BusID, b.Bus(), expose.Options{}); err != nil {
			t.Fatal(err)
		}
		f(t, w)
	})
}

func (w *guarded) rules() (text string, revision uint64) {
	d, _ := w.state.LocalView().Document("rules")
	return d.Text, d.Modified
}

// allow changes what joe may do.
func (w *guarded) allow(joeMay string) {
	w.t.Helper()
	text := "rules:\n  - who: ann\n    may: [register, remove, publish, subscribe]\n  - who: joe\n    may: " + joeMay
	if r, err := w.state.Apply(w.t.Context(), fsm.Command{Kind: fsm.KindPutDocument, Name: "rules", Settings: text}); err != nil || r.Code != fsm.OK {
		w.t.Fatalf("got %v, %v", r, err)
	}
}

func (w *guarded) clientOf(who string) *events.Client {
	w.t.Helper()
	c, err := events.NewClient([]string{"n1:9090"}, events.ClientOptions{Proxy: core.ProxyOptions{Dial: w.Dial, Handshake: secrets[who]}})
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() { c.Close() })
	return c
}

func (w *guarded) proxy(who, object string) *core.Proxy {
	uri := python.URI{Protocol: "PYRO", Object: object, Host: "n1", Port: 9090}
	p := core.NewProxy(uri, core.ProxyOptions{Serializer: protocol.DefaultSerializer, Handshake: secrets[who], Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
		w.dialed++
		return w.Dial(ctx, network, address)
	}})
	w.t.Cleanup(func() { p.Close() })
	return p
}

// publishEvents is the call of a client that numbers its events. It returns why one of them was
// refused.
func publishEvents(method string, topics ...string) func(ctx context.Context, p *core.Proxy) error {
	return func(ctx context.Context, p *core.Proxy) error {
		s, _ := python.SerializerByName(protocol.DefaultSerializer)
		var list []byte
		for _, topic := range topics {
			list, _ = protocol.AppendSubmission(list, topic, s, "hi")
		}
		var results []protocol.AppendResult
		err := p.Call(ctx, method, &results, []byte("0123456789abcdef"), 1, list)
		for _, k := range results {
			err = errors.Join(err, k.Err())
		}
		return err
	}
}

// TestACL has ann and joe do everything that there is. Ann may, and joe may not.
func TestACL(t *testing.T) {
	t.Parallel()
	const callback = "PYRO:listener@sub:1"
	call := func(method string, args ...any) func(ctx context.Context, p *core.Proxy) error {
		return func(ctx context.Context, p *core.Proxy) error { return p.Call(ctx, method, nil, args...) }
	}
	options := map[string]any{"from": 0, "tries": 0, "ack_wait": 30.0}
	serializer, _ := python.SerializerByName(protocol.DefaultSerializer)
	data, err := protocol.AppendNewEvent(nil, "", "", serializer, "hi")
	if err != nil {
		t.Fatal(err)
	}
	tests := []struct {
		object, method string
		call           func(ctx context.Context, p *core.Proxy) error
		needs          string
	}{
		{events.ObjectID, "create_topic", call("create_topic", "Open.d"), "register:open.d"},
		{events.ObjectID, "ensure_topic", call("ensure_topic", "Open.d"), "register:open.d"},
		{events.ObjectID, "append_events", call("append_events", "open.d", 0, data), "publish:open.d"},
		{events.ObjectID, "store_events", call("store_events", "open.d", 0, data, []byte{1}), "publish:open.d"},
		{events.ObjectID, "topic_status", call("topic_status", "open.d"), "subscribe:open.d"},
		{events.ObjectID, "event_at", call("event_at", "open.d", 0), "subscribe:open.d"},
		{events.ObjectID, "read_events", call("read_events", "open.d", 1, 0.0), "subscribe:open.d"},
		{events.ObjectID, "subscribe_durable", call("subscribe_durable", "open.d", "back", callback), "subscribe:open.d"},
		{events.ObjectID, "open_subscription", call("open_subscription", "open.d", "asks", options, []byte{}), "subscribe:open.d"},
		{events.ObjectID, "ack_events", call("ack_events", "open.d", "asks", []byte{1, 1}), "subscribe:open.d"},
		{events.ObjectID, "retry_events", call("retry_events", "open.d", "asks", []byte{1, 1, 0, 0}, 0.0), "subscribe:open.d"},
		{events.ObjectID, "reject_events", call("reject_events", "open.d", "asks", []byte{2, 1, 0, 0}), "subscribe:open.d"},
		{events.ObjectID, "requeue_events", call("requeue_events", "open.d", "asks"), "subscribe:open.d"},
		{events.ObjectID, "remove_subscription", call("remove_subscription", "open.d", "asks"), "subscribe:open.d"},
		{events.ObjectID, "purge_topic", call("purge_topic", "open.d", 1), "remove:open.d"},
		{events.ObjectID, "remove_topic", call("remove_topic", "OPEN.D"), "remove:open.d"},
		{events.ObjectID, "publish", call("publish", "Open.a", "hi"), "publish:open.a"},
		{events.ObjectID, "publish", call("publish", []any{"joe.a", "open.a"}, "hi"), "publish:open.a"},
		{events.ObjectID, "publish_events", publishEvents("publish_events", "joe.a", "open.a"), "publish:open.a"},
		{events.ObjectID, "confirm_events", publishEvents("confirm_events", "joe.a", "Open.a"), "publish:open.a"},
		{events.ObjectID, "subscribe", call("subscribe", []any{"joe.a", "open.>"}, callback), "subscribe:open.*"},
		{events.ObjectID, "subscribe", call("subscribe", "$cluster.name", callback), "subscribe:$cluster.name"},
		{events.ObjectID, "subscribeMatch", call("subscribeMatch", "joe", callback), "subscribe:*"},
		{events.ObjectID, "unsubscribe", call("unsubscribe", []any{"joe.a", "open.>"}, callback), "subscribe:open.*"},
		{events.ObjectID, "open_stream", call("open_stream", map[string]any{"topics": []any{"joe.a", "*.a"}}), "subscribe:*.a"},
		{events.ObjectID, "open_stream", call("open_stream", map[string]any{"expressions": "joe"}), "subscribe:*"},
		{broker.BusID, "add_topic", call("add_topic", "open.bus"), "register:open.bus"},
		{broker.BusID, "send", call("send", "open.bus", "hi"), "publish:open.bus"},
		{broker.BusID, "subscribe", call("subscribe", "open.bus", callback), "subscribe:open.bus"},
		{broker.BusID, "subscribe", call("subscribe", "joe.bus", callback), "register:joe.bus"}, // there is no such topic
		{broker.BusID, "unsubscribe", call("unsubscribe", "open.bus", callback), "subscribe:open.bus"},
		{broker.BusID, "remove_topic", call("remove_topic", "open.bus"), "remove:open.bus"},
	}
	inGuardedTestbed(t, `["publish:joe.*", "subscribe:joe.*"]`, func(t *testing.T, w *guarded) {
		proxies := map[string]*core.Proxy{}
		for who := range secrets {
			for _, object := range []string{events.ObjectID, broker.BusID} {
				proxies[who+object] = w.proxy(who, object)
			}
		}
		seen := map[string]bool{
			"read_stream": true, "close_stream": true, "next_events": true, "confirm_receipt": true, "extend_events": true, "leave_subscription": true, // need a key, which only who may subscribe has
			"topics":                true, // see TestACLOfLists
			"subscription_problems": true, // see TestProblemDenied
			"subscriber_names":      true, // it filters, as subscription_problems does
			"subscribers_since":     true, // it filters, as subscription_problems does
			"send_no_ack":           true, // is send without an answer
		}
		for _, tt := range tests {
			err := tt.call(t.Context(), proxies["joe"+tt.object])
			if want := "joe may not " + tt.needs + " ("; !errors.Is(err, python.PermissionError) || !strings.Contains(err.Error(), want) {
				t.Errorf("%s, joe: got %v, want %q", tt.method, err, want)
			}
			if err := tt.call(t.Context(), proxies["ann"+tt.object]); err != nil {
				t.Errorf("%s, ann: %v", tt.method, err)
			}
			seen[tt.method] = true
		}
		if w.dialed != len(proxies) {
			t.Errorf("got %d connections, want %d: a refusal keeps them", w.dialed, len(proxies))
		}
		b := broker.New(broker.Options{})
		for _, m := range slices.Concat(b.Servant().Methods, b.Bus().Methods) {
			if !seen[m.Name] {
				t.Errorf("method %s is not tried", m.Name)
			}
		}
	})
}

// TestACLAtOnce: the client tries nothing again that was refused.
func TestACLAtOnce(t *testing.T) {
	t.Parallel()
	inGuardedTestbed(t, `["publish:joe.*", "subscribe:joe.*"]`, func(t *testing.T, w *guarded) {
		mustCreate(t, w.clientOf("ann"), "open", events.TopicOptions{})
		joe, ctx := w.clientOf("joe"), t.Context()
		for name, try := range map[string]func() error{
			"Publish":       func() error { return joe.Publish(ctx, "open", 1) },
			"Publish other": func() error { return joe.Publish(ctx, "other", 1) },
			"PublishAsync":  func() error { return errors.Join(joe.PublishAsync(ctx, "other", 1), joe.Flush(ctx)) },
			"Append":        func() error { _, err := joe.Append(ctx, "open", events.NewEvent{Message: 1}); return err },
			"CreateTopic":   func() error { return joe.CreateTopic(ctx, "joe.d", events.TopicOptions{}) },
			"RemoveTopic":   func() error { _, err := joe.RemoveTopic(ctx, "open"); return err },
			"Purge":         func() error { _, err := joe.Purge(ctx, "open", 1); return err },
			"Read":          func() error { _, err := joe.Read(ctx, "open", 1); return err },
			"Latest":        func() error { _, err := joe.Latest(ctx, "open"); return err },
			"Subscribe": func() error {
				_, err := joe.Subscribe(ctx, events.SubscribeOptions{Topics: []string{"open"}})
				return err
			},
			"SubscribeDurable": func() error { _, err := joe.SubscribeDurable(ctx, "open", "s", events.DurableOptions{}); return err },
			"Unsubscribe":      func() error { _, err := joe.Unsubscribe(ctx, "open", "s"); return err },
		} {
			begin := time.Now()
			err := try()
			if took := time.Since(begin); !errors.Is(err, python.PermissionError) || took > 0 {
				t.Errorf("%s: got %v after %v, want a PermissionError at once", name, err, took)
			}
			if got := core.OutcomeOf(err); name != "Subscribe" && name != "PublishAsync" && got != core.CallNotExecuted {
				t.Errorf("%s: got outcome %v, want that nothing was done", name, got)
			}
		}
	})
}

// TestACLWithinBatch: events of one call may be of several parts of a program. Those that are
// allowed are published, in their order, whether their topics are durable or not.
func TestACLWithinBatch(t *testing.T) {
	t.Parallel()
	inGuardedTestbed(t, `["publish:joe.*"]`, func(t *testing.T, w *guarded) {
		ann, joe, ctx := w.clientOf("ann"), w.clientOf("joe"), t.Context()
		mustCreate(t, ann, "joe.kept", events.TopicOptions{})
		mustCreate(t, ann, "open.kept", events.TopicOptions{})
		sub, err := ann.Subscribe(ctx, events.SubscribeOptions{Topics: []string{">"}})
		if err != nil {
			t.Fatal(err)
		}
		defer sub.Close()
		for i, topic := range []string{"joe.a", "open.a", "Joe.a", "open.kept", "joe.kept", "open.a", "joe.a"} {
			if err := joe.PublishAsync(ctx, topic, i); err != nil {
				t.Fatal(err)
			}
		}
		if err := joe.Flush(ctx); !errors.Is(err, python.PermissionError) || !strings.Contains(err.Error(), "joe may not publish:open.") {
			t.Errorf("flush: got %v, want a PermissionError", err)
		}
		if err := errors.Join(joe.Publish(ctx, "joe.a", "last"), joe.Flush(ctx)); err != nil {
			t.Errorf("an event that is allowed: %v", err)
		}
		got := map[string][]any{}
		for len(got["joe.a"]) < 4 || len(got["joe.kept"]) < 1 {
			e, err := sub.Next(ctx)
			if err != nil {
				t.Fatal(err)
			}
			m, _ := e.Message()
			got[strings.ToLower(e.Topic)] = append(got[strings.ToLower(e.Topic)], m)
		}
		if want := "map[joe.a:[0 2 6 last] joe.kept:[4]]"; fmt.Sprint(got) != want {
			t.Errorf("got %v, want %v", got, want)
		}
		if s, err := ann.TopicStatus(ctx, "open.kept"); err != nil || s.Last != 0 {
			t.Errorf("the topic that joe may not publish to has %d events, %v", s.Last, err)
		}
	})
}

// TestACLWithdrawn: who reads gets nothing more when the rules have changed, whatever waits by
// then.
func TestACLWithdrawn(t *testing.T) {
	t.Parallel()
	const may, mayNot = `["subscribe:joe.*"]`, `["publish:joe.*"]`
	inGuardedTestbed(t, may, func(t *testing.T, w *guarded) {
		ann, joe, ctx := w.clientOf("ann"), w.clientOf("joe"), t.Context()
		mustCreate(t, ann, "joe.kept", events.TopicOptions{})
		sub, err := joe.Subscribe(ctx, events.SubscribeOptions{Topics: []string{"joe.>"}})
		if err != nil {
			t.Fatal(err)
		}
		defer sub.Close()
		durable, err := joe.SubscribeDurable(ctx, "joe.kept", "s", events.DurableOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer durable.Close()
		publish := func(message any) {
			t.Helper()
			if err := ann.Publish(ctx, "joe.kept", message); err != nil {
				t.Fatal(err)
			}
		}
		publish("before")
		for name, next := range map[string]func(context.Context) (events.Event, error){"stream": sub.Next, "durable subscription": durable.Next} {
			if e, err := next(ctx); err != nil || messageOf(e) != "before" {
				t.Errorf("%s: got %v, %v", name, messageOf(e), err)
			}
		}
		w.allow(`["subscribe:joe.*", "publish:joe.*"]`) // a change of something else
		publish("between")
		for name, next := range map[string]func(context.Context) (events.Event, error){"stream": sub.Next, "durable subscription": durable.Next} {
			if e, err := next(ctx); err != nil || messageOf(e) != "between" {
				t.Errorf("%s: got %v, %v", name, messageOf(e), err)
			}
		}

		reads := make(chan error)
		go func() {
			list, err := joe.Read(ctx, "joe.kept", 3)
			reads <- errors.Join(err, fmt.Errorf("%d events", len(list)))
		}()
		synctest.Wait() // all three wait for events
		w.allow(mayNot)
		publish("after")
		if err := <-reads; !errors.Is(err, python.PermissionError) || !strings.Contains(err.Error(), "0 events") {
			t.Errorf("read: got %v, want a PermissionError", err)
		}
		e, err := sub.Next(ctx)
		if _, ended := errors.AsType[*events.EndedError](err); !ended || !errors.Is(err, python.PermissionError) {
			t.Errorf("stream: got %v, %v, want an EndedError that is a PermissionError", messageOf(e), err)
		}
		if e, err := durable.Next(ctx); !errors.Is(err, python.PermissionError) {
			t.Errorf("durable subscription: got %v, %v, want a PermissionError", messageOf(e), err)
		}

		// With the right, the durable subscription goes on where it was.
		w.allow(may)
		again, err := joe.SubscribeDurable(ctx, "joe.kept", "s", events.DurableOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer again.Close()
		numbers, _ := take(t, again, 3)
		if slices.Sort(numbers); !slices.Equal(numbers, []uint64{1, 2, 3}) {
			t.Errorf("got events %v, want all three, of which none was acknowledged", numbers)
		}
	})
}

// TestACLOfCallbacksWithdrawn: callbacks get nothing while those who subscribed them may not
// have the events, whatever waits by then. Those of a durable topic wait for the right to come
// back.
func TestACLOfCallbacksWithdrawn(t *testing.T) {
	t.Parallel()
	const may, mayNot = `["subscribe:joe.*"]`, `["publish:joe.*"]`
	inGuardedTestbed(t, may, func(t *testing.T, w *guarded) {
		ann, joe := w.clientOf("ann"), w.proxy("joe", events.ObjectID)
		mustCreate(t, ann, "joe.kept", events.TopicOptions{})
		var plain, durable callee
		w.Daemon.ValidateHandshake = nil // the callbacks let everybody in
		defer w.Serve("plain:1", plain.servant()).Cut()
		defer w.Serve("durable:1", durable.servant()).Cut()
		for method, args := range map[string][]any{
			"subscribe":         {"joe.a", "PYRO:" + events.ObjectID + "@plain:1"},
			"subscribe_durable": {"joe.kept", "s", "PYRO:" + events.ObjectID + "@durable:1"},
		} {
			if err := joe.Call(t.Context(), method, nil, args...); err != nil {
				t.Fatal(err)
			}
		}
		for _, scene := range []struct{ rules, message string }{
			{may, "before"},
			{`["subscribe:joe.*", "lookup"]`, "between"}, // a change of something else
			{mayNot, "without"},
			{may, "again"},
		} {
			time.Sleep(time.Minute - time.Millisecond) // not in the instant in which the broker looks at the rules
			w.allow(scene.rules)
			time.Sleep(time.Minute + time.Millisecond)
			for _, topic := range []string{"joe.a", "joe.kept"} {
				if err := ann.Publish(t.Context(), topic, scene.message); err != nil {
					t.Fatal(err)
				}
			}
		}
		time.Sleep(time.Minute)
		for _, tt := range []struct {
			name string
			got  []string
			want string
		}{
			{"callback", plain.calls(), "[before at 0s between at 2m0s again at 6m0s]"},
			{"durable callback", durable.calls(), "[before at 0s between at 2m0s without at 5m0s again at 6m0s]"},
		} {
			if fmt.Sprint(tt.got) != tt.want {
				t.Errorf("%s: got %v, want %s", tt.name, tt.got, tt.want)
			}
		}
	})
}

// TestACLUnknown: a node that does not know the rules yet keeps the events of a callback for
// later, and tells nobody that there are no topics.
func TestACLUnknown(t *testing.T) {
	t.Parallel()
	inGuardedTestbed(t, `["subscribe:joe.*"]`, func(t *testing.T, w *guarded) {
		ann, joe := w.clientOf("ann"), w.proxy("joe", events.ObjectID)
		var c callee
		w.Daemon.ValidateHandshake = nil // the callback lets everybody in
		defer w.Serve("plain:1", c.servant()).Cut()
		if err := joe.Call(t.Context(), "subscribe", nil, "joe.a", "PYRO:"+events.ObjectID+"@plain:1"); err != nil {
			t.Fatal(err)
		}
		w.forgetful.Store(true)
		if err := ann.Publish(t.Context(), "joe.a", "early"); err != nil {
			t.Fatal(err)
		}
		if err := joe.Call(t.Context(), "topics", nil); !errors.Is(err, python.ConnectionClosedError) {
			t.Errorf("topics: got %v, want that another node is asked", err)
		}
		time.Sleep(time.Minute)
		early := len(c.calls())
		w.forgetful.Store(false)
		time.Sleep(time.Second)
		if late := len(c.calls()) - early; early != 0 || late != 1 {
			t.Errorf("callback: got %d events before the rules were known, and %d then; want 0 and 1", early, late)
		}
	})
}

// TestACLOfLists: a caller sees what it may publish or subscribe to.
func TestACLOfLists(t *testing.T) {
	t.Parallel()
	inGuardedTestbed(t, `["publish:Orders", "subscribe:prices.*"]`, func(t *testing.T, w *guarded) {
		ann, ctx := w.clientOf("ann"), t.Context()
		mustCreate(t, ann, "orders", events.TopicOptions{})
		mustCreate(t, ann, "secret", events.TopicOptions{})
		sub, err := ann.Subscribe(ctx, events.SubscribeOptions{Topics: []string{"prices.>", "prices", ">"}, Expressions: []string{"prices"}})
		if err != nil {
			t.Fatal(err)
		}
		defer sub.Close()
		for _, topic := range []string{"prices.eur", "other"} {
			if err := ann.Publish(ctx, topic, 1); err != nil {
				t.Fatal(err)
			}
		}
		for who, want := range map[string]string{"ann": "[prices orders other prices prices.eur secret > prices.>]", "joe": "[orders prices.eur prices.>]"} {
			topics, err := w.clientOf(who).Topics(ctx)
			var got []string
			for _, info := range topics {
				got = append(got, info.Pattern)
			}
			if fmt.Sprint(got) != want || err != nil {
				t.Errorf("%s: got %v, %v, want %v", who, got, err, want)
			}
		}
		bus := func(who string) *core.Proxy { return w.proxy(who, broker.BusID) }
		for _, topic := range []string{"prices.bus", "secret.bus"} {
			if err := bus("ann").Call(ctx, "add_topic", nil, topic); err != nil {
				t.Fatal(err)
			}
		}
		for who, want := range map[string]int{"ann": 2, "joe": 1} {
			var topics []string
			if err := bus(who).Call(ctx, "topics", &topics); err != nil || len(topics) != want {
				t.Errorf("bus, %s: got %q, %v, want %d topics", who, topics, err, want)
			}
		}
	})
}

// TestACLOfDeadTopic: a subscriber cannot have events go to a topic that it may not publish to.
func TestACLOfDeadTopic(t *testing.T) {
	t.Parallel()
	inGuardedTestbed(t, `["subscribe:orders", "publish:joe.*", "register:joe.new"]`, func(t *testing.T, w *guarded) {
		ann, joe, ctx := w.clientOf("ann"), w.clientOf("joe"), t.Context()
		for _, topic := range []string{"orders", "other", "joe.old"} {
			mustCreate(t, ann, topic, events.TopicOptions{})
		}
		for dead, allowed := range map[string]bool{"": true, "Dead.Orders.s": true, "joe.old": true, "joe.new": true, "joe.third": false, "other": false, "another": false} {
			s, err := joe.SubscribeDurable(ctx, "orders", "s", events.DurableOptions{Tries: 3, Dead: dead})
			if allowed != (err == nil) || !allowed && !errors.Is(err, python.PermissionError) {
				t.Errorf("%q: got %v, want allowed: %t", dead, err, allowed)
			}
			if err == nil {
				s.Close()
			}
		}
	})
}

// A worker's permission is not enough to requeue, nor to reject into a topic that it has merely named.
func TestACLOfDeadLetters(t *testing.T) {
	t.Parallel()
	inGuardedTestbed(t, `["subscribe:orders"]`, func(t *testing.T, w *guarded) {
		ann, joe, ctx := w.clientOf("ann"), w.proxy("joe", events.ObjectID), t.Context()
		mustCreate(t, ann, "orders", events.TopicOptions{})
		mustCreate(t, ann, "other", events.TopicOptions{})
		mustAppend(t, ann, "orders", events.NewEvent{})
		options := map[string]any{"from": 1, "tries": 0, "ack_wait": 1, "dead": "other"}
		if err := joe.Call(ctx, "open_subscription", nil, "orders", "s", options, []byte{}); err != nil {
			t.Fatal(err)
		}
		for needs, err := range map[string]error{
			"publish:other":  joe.Call(ctx, "reject_events", nil, "orders", "s", []byte{1, 1, 0, 0}),
			"publish:orders": joe.Call(ctx, "requeue_events", nil, "orders", "s"),
		} {
			if !errors.Is(err, python.PermissionError) || !strings.Contains(err.Error(), needs) {
				t.Errorf("got %v, want it to need %s", err, needs)
			}
		}
	})
}

// TestUnsubscribeWithACL: a text may stand for a topic and for an expression, and the caller
// needs no right to the other.
func TestUnsubscribeWithACL(t *testing.T) {
	t.Parallel()
	inGuardedTestbed(t, `["subscribe:joe.*"]`, func(t *testing.T, w *guarded) {
		p := w.proxy("joe", events.ObjectID)
		for _, method := range []string{"subscribe", "unsubscribe"} {
			if err := p.Call(t.Context(), method, nil, "joe.a", "PYRO:listener@sub:1"); err != nil {
				t.Errorf("%s: %v", method, err)
			}
		}
		for s := range w.state.LocalView().Subscribers() {
			t.Errorf("subscriber %s is still there", s.URI)
		}
	})
}

// BenchmarkPublishWithACL is calls that publish one event, at a node without a guard, with one
// but no rules, and with rules for the caller.
func BenchmarkPublishWithACL(b *testing.B) {
	rules := `rules: [{who: joe, may: ["publish:prices.*", "publish:news"]}]`
	for _, bb := range []struct{ name, rules string }{{"no guard", "none"}, {"no rules", ""}, {"rules", rules}} {
		b.Run(bb.name, func(b *testing.B) {
			secret, err := auth.Secret(secrets["joe"])
			if err != nil {
				b.Fatal(err)
			}
			net, opts := newFakeNet(b), broker.Options{}
			net.Daemon.ValidateHandshake = auth.Require(secret)
			var state *broker.Standalone
			if bb.rules != "none" {
				opts.Guard = acl.NewGuard(func() (string, uint64) {
					if d, ok := state.LocalView().Document("rules"); ok {
						return d.Text, d.Modified
					}
					return "", 0
				}, acl.GuardOptions{})
			}
			server := broker.New(opts)
			state = broker.NewStandalone(server.Changes)
			if bb.rules == rules {
				if _, err := state.Apply(b.Context(), fsm.Command{Kind: fsm.KindPutDocument, Name: "rules", Settings: rules}); err != nil {
					b.Fatal(err)
				}
			}
			ctx, cancel := context.WithCancel(context.WithoutCancel(b.Context()))
			var running sync.WaitGroup
			running.Go(func() { server.Run(ctx, state) })
			defer func() { cancel(); running.Wait() }()
			<-server.Started()
			net.Serve("n1:9090", server.Servant())
			uri := python.URI{Protocol: "PYRO", Object: events.ObjectID, Host: "n1", Port: 9090}
			p := core.NewProxy(uri, core.ProxyOptions{Serializer: protocol.DefaultSerializer, Handshake: secrets["joe"], Dial: net.Dial})
			defer p.Close()
			s, _ := python.SerializerByName(protocol.DefaultSerializer)
			event, err := protocol.AppendSubmission(nil, "prices.stock.eur", s, make([]byte, 128))
			if err != nil {
				b.Fatal(err)
			}
			b.ReportAllocs()
			for first := 1; b.Loop(); first++ {
				if err := p.Call(b.Context(), "publish_events", nil, []byte("0123456789abcdef"), first, event); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// messageOf returns the message of an event, or nil.
func messageOf(e events.Event) any {
	message, _ := e.Message()
	return message
}
