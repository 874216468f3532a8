package broker_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events"
)

func TestCreatingAnExistingTopic(t *testing.T) {
	t.Parallel()
	type options = events.TopicOptions
	limited := options{Keep: time.Hour, MaxBytes: 1 << 20, Settings: "old"}
	c, _ := startStandalone(t)
	for i, tt := range []struct {
		name                string
		first, second, want options
		replaces, isRefused bool
	}{
		{name: "without limits", first: limited, want: limited},
		{name: "the same limits", first: limited, second: options{Keep: time.Hour, MaxBytes: 1 << 20}, want: limited},
		{name: "new settings", first: limited, second: options{Settings: "new"}, want: options{Keep: time.Hour, MaxBytes: 1 << 20, Settings: "new"}},
		{name: "fewer limits", first: limited, second: options{Keep: time.Hour}, want: limited, isRefused: true},
		{name: "a first limit", second: options{MaxEvents: 1, Settings: "new"}, isRefused: true},
		{name: "replaced", first: limited, second: options{MaxEvents: 5}, want: options{MaxEvents: 5}, replaces: true},
		{name: "replaced by none", first: limited, replaces: true},
		{name: "a replica", first: limited, second: options{Settings: events.ObjectLog}, want: options{Settings: events.ObjectLog}},
	} {
		topic := fmt.Sprint("t", i)
		mustCreate(t, c, topic, tt.first)
		mustAppend(t, c, topic, events.NewEvent{Message: 1}, events.NewEvent{Message: 2})
		create := c.CreateTopic
		if tt.replaces {
			create = c.ReplaceTopicOptions
		}
		if err := create(t.Context(), topic, tt.second); tt.isRefused != errors.Is(err, events.ErrOtherLimits) || tt.isRefused != (err != nil) {
			t.Errorf("%s: got %v, want a refusal: %v", tt.name, err, tt.isRefused)
		}
		if s, err := c.TopicStatus(t.Context(), topic); err != nil || s.TopicOptions != tt.want || s.First != 1 {
			t.Errorf("%s: got %+v, %v, want %+v and all events", tt.name, s, err, tt.want)
		}
	}

	err := c.CreateTopic(t.Context(), "t0", options{MaxEvents: 7})
	for _, want := range []string{"3600 seconds", "1048576 bytes", "7 events", "replace=True", "--replace", "ReplaceTopicOptions"} {
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q in it", err, want)
		}
	}
}
