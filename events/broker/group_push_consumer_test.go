package broker_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/events/broker"
)

// callee is an object with a method event, which may fail.
type callee struct {
	mu    sync.Mutex
	start time.Time
	got   []string // "message at seconds since the first call"
	fails map[string]int
}

func (c *callee) servant() *expose.Servant {
	return &expose.Servant{Class: "Callee", Methods: []expose.Method{{Name: "event", Params: []expose.Param{{Name: "event"}}, Func: c.event}}}
}

func (c *callee) event(_ context.Context, args []any) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := args[0].(map[string]any)
	if len(c.got) == 0 {
		c.start = time.Now()
	}
	message := fmt.Sprint(e["msg"])
	c.got = append(c.got, fmt.Sprintf("%s at %v", message, time.Since(c.start).Round(time.Second)))
	if c.fails[message] != 0 {
		c.fails[message]--
		return nil, errors.New("not now")
	}
	return nil, nil
}

func (c *callee) calls() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.got)
}

// TestCallback: a callback that returns has acknowledged. One that raises gets the event again,
// later each time, and others meanwhile.
func TestCallback(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T, c *events.Client, s *broker.Standalone, net *fakeNet) {
		mustCreate(t, c, "t", events.TopicOptions{})
		mustAppend(t, c, "t", events.NewEvent{Message: "old"})
		to := &callee{fails: map[string]int{"one": 2, "three": -1}}
		node := core.NewProxy(nodeURI, core.ProxyOptions{Dial: net.Dial})
		defer node.Close()
		if err := node.Call(t.Context(), "subscribe_durable", nil, "t", "calls", "PYRO:"+events.ObjectID+"@callee:1", "new", 3); err != nil {
			t.Fatal(err)
		}
		mustAppend(t, c, "t", events.NewEvent{Message: "one"}, events.NewEvent{Message: "two"}, events.NewEvent{Message: "three"})
		time.Sleep(time.Hour) // the callback cannot be reached, which counts as no try
		defer net.Serve("callee:1", to.servant()).Cut()
		time.Sleep(time.Hour)
		want := []string{"one at 0s", "two at 0s", "three at 0s", "one at 1s", "three at 1s", "one at 3s", "three at 3s"}
		if got := to.calls(); !slices.Equal(got, want) {
			t.Errorf("got calls %q, want %q", got, want)
		}
		if dead := readTopic(t, c, "dead.t.calls", 1, 1); dead[0] != fmt.Sprintf("1 %d/4  three", cursorOf(s, "calls").Created) {
			t.Errorf("got the dead event %q, want three", dead)
		}
		if next := cursorOf(s, "calls").Next; next != 5 {
			t.Errorf("got event %d as the oldest that is not acknowledged, want 5", next)
		}
	})
}

func TestNewGroupOfCallbacksGetsWaitingJobs(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T, c *events.Client, _ *broker.Standalone, net *fakeNet) {
		mustCreate(t, c, "t", events.TopicOptions{})
		mustAppend(t, c, "t", events.NewEvent{Message: "old"})
		to := &callee{}
		defer net.Serve("callee:1", to.servant()).Cut()
		if err := callNode(t, net, "subscribe_durable", "t", "calls", calleeURI("callee")); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if got, want := to.calls(), []string{"old at 0s"}; !slices.Equal(got, want) {
			t.Errorf("got calls %q, want %q", got, want)
		}
	})
}
