package broker_test

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/events/broker"
)

// slowCallee is a callback whose calls take a while.
type slowCallee struct {
	takes func(message int64) time.Duration // nil means no time

	mu            sync.Mutex
	events        []map[string]any
	running, most int // calls at once
}

func always(d time.Duration) func(int64) time.Duration { return func(int64) time.Duration { return d } }

// serve makes the callback reachable at host, and returns the function that ends its program.
func (c *slowCallee) serve(net *fakeNet, host string) (end func()) {
	return net.Serve(host+":1", &expose.Servant{Class: "Callee", Methods: []expose.Method{{Name: "event", Params: []expose.Param{{Name: "event"}}, Func: c.event}}}).Cut
}

func (c *slowCallee) event(_ context.Context, args []any) (any, error) {
	e := args[0].(map[string]any)
	c.mu.Lock()
	c.events = append(c.events, e)
	c.running++
	c.most = max(c.most, c.running)
	c.mu.Unlock()
	if c.takes != nil {
		time.Sleep(c.takes(e["msg"].(int64))) // like Python, it goes on if the node hangs up
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.running--
	return nil, nil
}

func (c *slowCallee) want(t *testing.T, atOnce int, messages ...int64) {
	t.Helper()
	if got, most := c.calls(); !slices.Equal(got, messages) || most != atOnce {
		t.Errorf("got calls %v, %d at once, want %v, %d at once", got, most, messages, atOnce)
	}
}

func (c *slowCallee) calls() (messages []int64, atOnce int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, e := range c.events {
		messages = append(messages, e["msg"].(int64))
	}
	return messages, c.most
}

func calleeURI(host string) string { return "PYRO:" + events.ObjectID + "@" + host + ":1" }

func callNode(t *testing.T, net *fakeNet, method string, args ...any) error {
	node := core.NewProxy(nodeURI, core.ProxyOptions{Dial: net.Dial})
	defer node.Close()
	return node.Call(t.Context(), method, nil, args...)
}

// subscribeCallback adds the callback at host to the subscription x. More are tries, dead and
// timeout.
func subscribeCallback(t *testing.T, net *fakeNet, host string, more ...any) {
	t.Helper()
	if err := callNode(t, net, "subscribe_durable", append([]any{"t", "x", calleeURI(host), "first"}, more...)...); err != nil {
		t.Fatal(err)
	}
}

// TestLongCall: a running call is not repeated, also if the settings change or the node is elected
// again meanwhile.
func TestLongCall(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T, c *events.Client, s *broker.Standalone, net *fakeNet) {
		mustCreate(t, c, "t", events.TopicOptions{})
		appendMany(t, c, 2)
		to := &slowCallee{takes: always(2 * time.Minute)}
		defer to.serve(net, "a")()
		subscribeCallback(t, net, "a")
		time.Sleep(time.Minute)
		subscribeCallback(t, net, "a", 5)
		time.Sleep(2 * time.Minute)
		net.broker.StepDown()
		time.Sleep(3 * time.Minute)
		to.want(t, 1, 1, 2)
		if next := cursorOf(s, "x").Next; next != 3 {
			t.Errorf("got %d as the oldest unacknowledged event, want 3", next)
		}
	})
}

// TestLongCallOfCurrentSubscriber: the same holds without a durable subscription.
func TestLongCallOfCurrentSubscriber(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T, c *events.Client, _ *broker.Standalone, net *fakeNet) {
		to := &slowCallee{takes: always(36 * time.Second)}
		defer to.serve(net, "a")()
		if err := callNode(t, net, "subscribe", "t", calleeURI("a")); err != nil {
			t.Fatal(err)
		}
		for i := range 4 {
			if err := c.Publish(t.Context(), "t", i+1); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(3 * time.Minute)
		to.want(t, 1, 1, 2, 3, 4)
	})
}

// TestCallbacksShare: callbacks with one name share the events, also under the next leader, and
// those that live get what a dead one would have got.
func TestCallbacksShare(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T, c *events.Client, s *broker.Standalone, net *fakeNet) {
		mustCreate(t, c, "t", events.TopicOptions{})
		a, b := &slowCallee{takes: always(time.Second)}, &slowCallee{takes: always(time.Second)}
		defer a.serve(net, "a")()
		endB := b.serve(net, "b")
		subscribeCallback(t, net, "a", 1)
		subscribeCallback(t, net, "b")
		net.broker.StepDown()
		time.Sleep(5 * time.Second)
		want := func(byA, byB int) {
			t.Helper()
			time.Sleep(time.Minute)
			gotA, _ := a.calls()
			gotB, _ := b.calls()
			if len(gotA) != byA || len(gotB) != byB {
				t.Errorf("got calls %v and %v, want %d and %d", gotA, gotB, byA, byB)
			}
		}
		appendMany(t, c, 6)
		want(3, 3)
		endB()
		time.Sleep(time.Second)
		appendMany(t, c, 4)
		want(7, 3)
		wantDead(t, s, 0)
	})
}

// TestCallbackWithoutMethod: events wait for an object that does not expose its method.
func TestCallbackWithoutMethod(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T, c *events.Client, s *broker.Standalone, net *fakeNet) {
		mustCreate(t, c, "t", events.TopicOptions{})
		appendMany(t, c, 3)
		wrong := net.Serve("a:1", &expose.Servant{Class: "Other", Methods: []expose.Method{
			{Name: "other", Func: func(context.Context, []any) (any, error) { return nil, nil }},
		}})
		subscribeCallback(t, net, "a", 2)
		time.Sleep(time.Minute)
		wantDead(t, s, 0)
		wrong.Cut()
		right := &slowCallee{}
		defer right.serve(net, "b")()
		subscribeCallback(t, net, "b")
		time.Sleep(time.Minute)
		right.want(t, 1, 1, 2, 3)
	})
}

// TestCallbackIsToldOfLoss: the first event after a gap says how many are missing.
func TestCallbackIsToldOfLoss(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T, c *events.Client, _ *broker.Standalone, net *fakeNet) {
		mustCreate(t, c, "t", events.TopicOptions{MaxEvents: 2})
		subscribeCallback(t, net, "a")
		appendMany(t, c, 1)
		time.Sleep(time.Minute)
		appendMany(t, c, 9)
		to := &slowCallee{}
		defer to.serve(net, "a")()
		time.Sleep(time.Minute)
		to.mu.Lock()
		defer to.mu.Unlock()
		if len(to.events) != 2 || to.events[0]["lost"] != int64(8) || to.events[1]["lost"] != nil {
			t.Errorf("got %v, want two events, and 8 lost before the first", to.events)
		}
	})
}

// TestGoneSubscriberDoesNotBlock: publishers do not wait for a subscriber whose program has ended.
func TestGoneSubscriberDoesNotBlock(t *testing.T) {
	t.Parallel()
	for method, args := range map[string][]any{
		"subscribe":   {"t", calleeURI("nobody"), "block", 2},
		"open_stream": {map[string]any{"topics": "t", "policy": "block", "queue": 2}},
	} {
		inVirtualTime(t, func(t *testing.T, c *events.Client, _ *broker.Standalone, net *fakeNet) {
			if err := callNode(t, net, method, args...); err != nil {
				t.Fatal(err)
			}
			begin := time.Now()
			for i := range 6 {
				if err := c.Publish(t.Context(), "t", i); err != nil {
					t.Fatal(err)
				}
			}
			if took := time.Since(begin); took >= events.BlockTimeout {
				t.Errorf("%s: publishers waited for %v", method, took)
			}
		})
	}
}
