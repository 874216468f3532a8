package events

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"

	"go.uber.org/goleak"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func mustSubscribe(t *testing.T, c *Client, opts SubscribeOptions) *Subscription {
	t.Helper()
	s, err := c.Subscribe(t.Context(), opts)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// What a subscriber has seen does not come again, whatever a node sends.
func TestNoRepetition(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		batches := make(chan []byte, 10)
		send := func(lost uint64, sequences ...int) { batches <- numbered(protocol.StreamOpen, lost, "", sequences...) }
		servant := &expose.Servant{Class: "Fake", Methods: []expose.Method{
			{Name: "open_stream", Params: []expose.Param{{Name: "o"}}, Func: func(context.Context, []any) (any, error) { return "id", nil }},
			{Name: "close_stream", Params: []expose.Param{{Name: "s"}}, Func: func(context.Context, []any) (any, error) { return nil, nil }},
			{Name: "read_stream", Params: []expose.Param{{Name: "s"}, {Name: "w"}}, Func: func(context.Context, []any) (any, error) {
				if b, ok := <-batches; ok {
					return b, nil
				}
				return protocol.AppendBatchHeader(nil, protocol.StreamCut, 0, "over"), nil
			}},
		}}
		f := newFakeNet(t)
		f.Serve("a:9090", servant)
		send(0, 1, 2, 2)
		send(3, 1, 4, 3, 5)
		send(0)
		close(batches)
		s := mustSubscribe(t, f.client("a"), SubscribeOptions{Topics: []string{"t"}})
		var got []string
		for e, err := range s.All(t.Context()) {
			if err != nil {
				got = append(got, err.Error())
				continue
			}
			v, _ := e.Message()
			got = append(got, fmt.Sprint(v))
		}
		want := []string{"1", "2", "events: 3 lost: queue full", "4", "5", "events: subscription ended: over"}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
		if _, err := s.Next(t.Context()); err == nil {
			t.Error("Next after the end: got no error")
		}
	})
}

func TestClientMistakes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		if _, err := NewClient(nil, ClientOptions{}); err == nil {
			t.Error("no nodes: got no error")
		}
		if _, err := NewClient([]string{"bad host:x"}, ClientOptions{}); err == nil {
			t.Error("bad node: got no error")
		}
		client := newFakeNet(t).client("absent")
		for name, opts := range map[string]SubscribeOptions{
			"nothing":        {},
			"bad wildcard":   {Topics: []string{"a.>.b"}},
			"bad expression": {Expressions: []string{"("}},
			"bad policy":     {Topics: []string{"a"}, Policy: "maybe"},
			"bad queue":      {Topics: []string{"a"}, Queue: -1},
		} {
			if _, err := client.Subscribe(t.Context(), opts); core.OutcomeOf(err) != core.CallNotExecuted || strings.Contains(err.Error(), "\n") {
				t.Errorf("%s: got %v, want one line", name, err)
			}
		}
		for name, row := range map[string]struct {
			topic   string
			message any
		}{
			"no topic":      {"", 1},
			"wildcard":      {"a.*", 1},
			"cluster":       {"$cluster.name", 1},
			"channel":       {"a", make(chan int)},
			"large":         {"a", strings.Repeat("x", MaxEventBytes)},
			"large (bytes)": {"a", make([]byte, MaxEventBytes)},
		} {
			if err := client.Publish(t.Context(), row.topic, row.message); core.OutcomeOf(err) != core.CallNotExecuted || strings.Contains(err.Error(), "\n") {
				t.Errorf("publish %s: got %v, want one line", name, err)
			}
		}
	})
}

// Close ends what waits for nodes that do not answer.
func TestCloseEndsWaits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		client := newFakeNet(t).client("absent")
		ended := make(chan error, 3)
		go func() { ended <- client.Publish(context.Background(), "t", 1) }()
		go func() { ended <- client.Flush(context.Background()) }()
		go func() {
			_, err := client.Subscribe(context.Background(), SubscribeOptions{Topics: []string{"t"}})
			ended <- err
		}()
		client.Close()
		for range cap(ended) {
			<-ended
		}
		if err := client.PublishAsync(t.Context(), "t", 1); !errors.Is(err, core.ErrClosed) {
			t.Errorf("publish after Close: got %v, want ErrClosed", err)
		}
	})
}
