package broker_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/events/broker"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

func TestReplay(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T, c *events.Client, s *broker.Standalone, _ *fakeNet) {
		mustCreate(t, c, "t", events.TopicOptions{Keep: 16 * time.Hour}) // a segment has the events of an hour
		begin := time.Now()
		for i := range 50 {
			mustAppend(t, c, "t", events.NewEvent{Key: []string{"", "a", "b"}[i%3], Message: i + 1})
			time.Sleep(5 * time.Minute)
		}
		topic, _ := s.LocalView().Topic("t")
		if n := len(slices.Collect(topic.Segments(1))); n < 4 {
			t.Fatalf("got %d segments, which is no test", n)
		}
		var got []uint64
		for e, err := range c.Replay(t.Context(), "t", 30) {
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, e.Number)
		}
		if len(got) != 21 || got[0] != 30 || got[20] != 50 {
			t.Errorf("replay from 30: got %v, want 30 to 50", got)
		}
		latest, err := c.Latest(t.Context(), "t")
		if text := fmt.Sprint(len(latest), latest[0].Key, latest[0].Number, latest[1].Key, latest[1].Number); err != nil || text != "2b48a50" {
			t.Errorf("last event per key: got %s, %v, want 2 b 48 a 50", text, err)
		}
		for _, tt := range []struct {
			after time.Duration
			want  uint64
		}{{-time.Hour, 1}, {0, 1}, {1, 2}, {5 * time.Minute, 2}, {time.Hour, 13}, {time.Hour + 1, 14}, {24 * time.Hour, 51}} {
			if n, err := c.NumberAt(t.Context(), "t", begin.Add(tt.after)); err != nil || n != tt.want {
				t.Errorf("first event after %v: got %d, %v, want %d", tt.after, n, err, tt.want)
			}
		}
		if _, err := s.Apply(t.Context(), fsm.Command{Kind: fsm.KindPurge, Name: "t", Number: 100}); err != nil {
			t.Fatal(err)
		}
		for e, err := range c.Replay(t.Context(), "t", 1) {
			t.Errorf("of an empty topic: got %d, %v", e.Number, err)
		}
		for _, err := range c.Replay(t.Context(), "none", 1) {
			if !errors.Is(err, events.ErrUnknownTopic) {
				t.Errorf("got %v, want an unknown topic", err)
			}
		}
	})
}
