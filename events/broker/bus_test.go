package broker_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/events/broker"
)

// TestBus: the message bus has topics of its own, and forgets subscribers that are gone.
func TestBus(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T, c *events.Client, s *broker.Standalone, net *fakeNet) {
		d := net.Node("n1:9090").Daemon
		if _, err := d.Register(broker.BusID, net.broker.Bus(), expose.Options{}); err != nil {
			t.Fatal(err)
		}
		uri := nodeURI
		uri.Object = broker.BusID
		bus := core.NewProxy(uri, core.ProxyOptions{Dial: net.Dial})
		defer bus.Close()
		call := func(out any, method string, args ...any) error { return bus.Call(t.Context(), method, out, args...) }
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		mustCreate(t, c, "other", events.TopicOptions{})
		must(call(nil, "add_topic", "t"))
		must(call(nil, "send", "t", "before"))
		var mu sync.Mutex
		var got []string
		subscriber := &expose.Servant{Class: "Subscriber", Methods: []expose.Method{{Name: "incoming_message", Params: []expose.Param{{Name: "topic"}, {Name: "message"}},
			Func: func(_ context.Context, args []any) (any, error) {
				mu.Lock()
				defer mu.Unlock()
				m := args[1].(python.ClassDict)
				got = append(got, fmt.Sprint(args[0], m.Class, len(m.Attrs["msgid"].(string)), m.Attrs["data"]))
				return nil, nil
			}}}}
		node := net.Serve("sub:1", subscriber)
		const to = "PYRO:" + events.ObjectID + "@sub:1"
		must(call(nil, "subscribe", "t", to))
		must(call(nil, "send_no_ack", "t", []any{"a", 1}))
		time.Sleep(time.Minute)
		mu.Lock()
		if want := []string{"tPyro5.utils.messagebus.message36 [a 1]"}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
		mu.Unlock()
		var topics []string
		if must(call(&topics, "topics")); !slices.Equal(topics, []string{"t"}) {
			t.Errorf("got topics %q, want t", topics)
		}
		if err := call(nil, "remove_topic", "t"); err == nil {
			t.Error("a topic with a subscriber was removed")
		}
		if err := call(nil, "subscribe", "other", to); err == nil {
			t.Error("a topic that is not on the bus has a subscriber of the bus")
		}
		node.Cut()
		must(call(nil, "send", "t", "nobody"))
		time.Sleep(time.Hour)
		must(call(nil, "remove_topic", "t"))
		if _, ok := s.LocalView().Topic("t"); ok {
			t.Error("the topic is still there")
		}
	})
}
