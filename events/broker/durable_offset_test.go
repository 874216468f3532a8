package broker_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/events/broker"
)

// TestOffsetBeyondEnd: every call that takes an offset accepts that of the next event, and refuses
// a higher one without changing anything.
func TestOffsetBeyondEnd(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T, c *events.Client, s *broker.Standalone, net *fakeNet) {
		mustCreate(t, c, "t", events.TopicOptions{})
		appendMany(t, c, 3)
		sub := mustSubscribeDurable(t, c, "x", events.DurableOptions{From: 1})
		defer sub.Close()
		calls := map[string]func(ctx context.Context, n uint64) error{
			"Purge":   func(ctx context.Context, n uint64) error { _, err := c.Purge(ctx, "t", n); return err },
			"Read":    func(ctx context.Context, n uint64) error { _, err := c.Read(ctx, "t", n); return err },
			"ReadOne": func(ctx context.Context, n uint64) error { _, err := c.ReadOne(ctx, "t", n); return err },
			"Ack":     func(ctx context.Context, n uint64) error { return sub.Ack(ctx, events.Event{Number: n - 1}) },
			"Replay": func(ctx context.Context, n uint64) error {
				for _, err := range c.Replay(ctx, "t", n) {
					return err
				}
				return nil
			},
			"SubscribeDurable": func(ctx context.Context, n uint64) error {
				_, err := c.SubscribeDurable(ctx, "t", "go", events.DurableOptions{From: n})
				return err
			},
			"purge_topic": func(_ context.Context, n uint64) error { return callNode(t, net, "purge_topic", "t", n) },
			"subscribe_durable": func(_ context.Context, n uint64) error {
				return callNode(t, net, "subscribe_durable", "t", "python", calleeURI("a"), n)
			},
			"open_subscription": func(_ context.Context, n uint64) error {
				return callNode(t, net, "open_subscription", "t", "raw", map[string]any{"from": n, "tries": 0, "ack_wait": 1}, []byte{})
			},
		}
		try := func(name string, n uint64) error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			return calls[name](ctx, n)
		}
		before, _ := s.LocalView().Topic("t")
		for name := range calls {
			if err := try(name, 5); err == nil || !strings.Contains(err.Error(), "beyond the end") {
				t.Errorf("%s at 5 of 3 events: got %v, want a refusal", name, err)
			}
		}
		if err := callNode(t, net, "subscribe_durable", "t", "python", calleeURI("a"), -1); err == nil {
			t.Error("start -1: got no error")
		}
		if after, _ := s.LocalView().Topic("t"); after != before {
			t.Errorf("the topic has changed: got %+v, want %+v", after, before)
		}
		for name := range calls {
			if err := try(name, 4); err != nil && !strings.Contains(err.Error(), "deadline") {
				t.Errorf("%s at 4 of 3 events: %v", name, err)
			}
		}
	})
}
