package events

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// oldNode is a node of 0.10 with at most one topic. Its create_topic replaces all options.
type oldNode struct {
	topic        *TopicOptions
	isUnreadable bool // the ACL lets the client create the topic, but not subscribe to it
}

func (n *oldNode) servant() *expose.Servant {
	topic := []expose.Param{{Name: "topic"}}
	options := []expose.Param{{Name: "topic"}, {Name: "keep"}, {Name: "max_bytes"}, {Name: "max_events"}, {Name: "settings"}}
	return &expose.Servant{Class: "Old", Methods: []expose.Method{
		{Name: "create_topic", Params: options, Func: func(_ context.Context, args []any) (any, error) {
			n.topic = &TopicOptions{time.Duration(args[1].(float64) * 1e9), args[2].(int64), args[3].(int64), args[4].(string)}
			return nil, nil
		}},
		{Name: "ensure_topic", Params: topic, Func: func(context.Context, []any) (any, error) {
			if n.topic != nil {
				return false, nil
			}
			n.topic = &TopicOptions{}
			return true, nil
		}},
		{Name: "topic_status", Params: topic, Func: func(context.Context, []any) (any, error) {
			if n.isUnreadable {
				return nil, python.PermissionError.New("denied")
			}
			if n.topic == nil {
				return nil, protocol.Refusal("t", fsm.Result{Code: fsm.UnknownTopic})
			}
			o := n.topic
			return map[string]any{"keep": o.Keep.Seconds(), "max_bytes": o.MaxBytes, "max_events": o.MaxEvents, "settings": o.Settings}, nil
		}},
	}}
}

func TestCreateTopicOnAnOldNode(t *testing.T) {
	t.Parallel()
	limited := TopicOptions{Keep: time.Hour, MaxEvents: 10, Settings: "old"}
	for name, tt := range map[string]struct {
		node        oldNode
		asked, want TopicOptions
		err         error
	}{
		"missing":                {asked: limited, want: limited},
		"without limits":         {node: oldNode{topic: &limited}, want: limited},
		"the same limits":        {node: oldNode{topic: &limited}, asked: TopicOptions{Keep: time.Hour, MaxEvents: 10}, want: limited},
		"other limits":           {node: oldNode{topic: &limited}, asked: TopicOptions{MaxEvents: 3}, want: limited, err: ErrOtherLimits},
		"new settings":           {node: oldNode{topic: &limited}, asked: TopicOptions{Settings: "new"}, want: TopicOptions{Keep: time.Hour, MaxEvents: 10, Settings: "new"}},
		"a replica":              {node: oldNode{topic: &limited}, asked: TopicOptions{Settings: ObjectLog}, want: TopicOptions{Settings: ObjectLog}},
		"unreadable and missing": {node: oldNode{isUnreadable: true}, asked: limited, want: limited},
		"unreadable":             {node: oldNode{topic: &limited, isUnreadable: true}, asked: TopicOptions{MaxEvents: 3}, want: limited},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFakeNet(t)
			f.Serve("a:1", tt.node.servant())
			err := f.client("a:1").CreateTopic(t.Context(), "t", tt.asked)
			if !errors.Is(err, tt.err) || tt.node.topic == nil || *tt.node.topic != tt.want {
				t.Errorf("got %+v, %v, want %+v, %v", tt.node.topic, err, tt.want, tt.err)
			}
		})
	}
}
