package broker_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/events/broker"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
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

// replayed returns the offsets that a replay yields, and its error. It calls each after every event.
func replayed(t *testing.T, c *events.Client, from uint64, each func()) (offsets []uint64, err error) {
	for e, err := range c.Replay(t.Context(), "t", from) {
		if err != nil {
			return offsets, err
		}
		offsets = append(offsets, e.Number)
		each()
	}
	return offsets, nil
}

func TestReplayOfDroppedEvents(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name                   string
		from, first            uint64
		yields                 int
		wantMissing, wantFirst uint64 // zero if there is no error
	}{
		{name: "offset 1", from: 1, first: 4, yields: 2},
		{name: "the oldest event", from: 4, first: 4, yields: 2},
		{name: "a dropped event", from: 3, first: 4, wantMissing: 3, wantFirst: 4},
		{name: "all are dropped", from: 5, first: 6, wantMissing: 5, wantFirst: 6},
		{name: "the end of an empty topic", from: 6, first: 6},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			inVirtualTime(t, func(t *testing.T, c *events.Client, s *broker.Standalone, _ *fakeNet) {
				mustCreate(t, c, "t", events.TopicOptions{})
				appendSome(t, c, 5)
				purge(t, s, tt.first)
				got, err := replayed(t, c, tt.from, func() {})
				if len(got) != tt.yields {
					t.Errorf("got the events %v, want %d", got, tt.yields)
				}
				wantDropped(t, err, tt.wantMissing, tt.wantFirst)
			})
		})
	}
}

func TestReplayOvertakenByRetention(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T, c *events.Client, s *broker.Standalone, _ *fakeNet) {
		mustCreate(t, c, "t", events.TopicOptions{})
		for range 6 {
			mustAppend(t, c, "t", events.NewEvent{Message: make([]byte, protocol.MaxReplyBytes/2)})
		}
		got, err := replayed(t, c, 1, func() { purge(t, s, 6) })
		wantDropped(t, err, uint64(len(got))+1, 6)
	})
}

// overtakingCluster replaces all events of the topic before each read.  The keys are their offsets.
type overtakingCluster struct {
	*broker.Standalone
	t *testing.T
}

func (c overtakingCluster) ReadEvents(ctx context.Context, topic string, from uint64, maxBytes int) ([]fsm.Event, error) {
	t, _ := c.LocalView().Topic(topic)
	if t.Last > 100 {
		return nil, fsm.ErrEventsLost // the reader would never finish
	}
	if from > 1 {
		for i := range uint64(4) {
			e := fsm.NewEvent{Key: fmt.Sprint(t.Last + 1 + i), Data: make([]byte, protocol.MaxReplyBytes/2)}
			if _, err := c.Apply(ctx, fsm.Command{Kind: fsm.KindAppend, Name: topic, Events: []fsm.NewEvent{e}}); err != nil {
				return nil, err
			}
		}
		purge(c.t, c.Standalone, t.Last+1)
	}
	return c.Standalone.ReadEvents(ctx, topic, from, maxBytes)
}

func TestLatestEndsThoughRetentionKeepsOvertakingIt(t *testing.T) {
	t.Parallel()
	wrap := func(s *broker.Standalone) broker.Cluster { return overtakingCluster{s, t} }
	onCluster(t, wrap, func(t *testing.T, c *events.Client, _ *broker.Standalone, _ *fakeNet) {
		mustCreate(t, c, "t", events.TopicOptions{})
		for range 4 {
			mustAppend(t, c, "t", events.NewEvent{Key: "dropped", Message: make([]byte, protocol.MaxReplyBytes/2)})
		}
		latest, err := c.Latest(t.Context(), "t")
		if err != nil || len(latest) == 0 || latest[0].Key == "dropped" {
			t.Errorf("got %d events, %v, want some, and none that may be outdated", len(latest), err)
		}
	})
}

func purge(t *testing.T, s *broker.Standalone, before uint64) {
	t.Helper()
	if _, err := s.Apply(t.Context(), fsm.Command{Kind: fsm.KindPurge, Name: "t", Number: before}); err != nil {
		t.Fatal(err)
	}
}

// wantDropped checks the error of a replay. If missing is zero, there must be none.
func wantDropped(t *testing.T, err error, missing, first uint64) {
	t.Helper()
	if missing == 0 && err == nil {
		return
	}
	want := events.DroppedError{Topic: "t", Offset: missing, First: first}
	if got, ok := errors.AsType[*events.DroppedError](err); !ok || *got != want || !errors.Is(err, events.ErrOffsetOutOfRange) {
		t.Errorf("got the error %v, want %+v", err, want)
	}
}
