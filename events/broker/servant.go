package broker

import (
	"context"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topic"
)

const (
	maxPublishBytes = 256 << 10 // a call may exceed it by one event
	maxSubjects     = 1000      // limit per call
	maxPatterns     = 1_000     // limit per subscription
	applyTimeout    = 5 * time.Second
)

// Servant returns the object to register under [ObjectID]. Its methods publish, subscribe,
// subscribeMatch and unsubscribe are Pyro3's. The others serve durable topics and the clients of
// this project.
func (b *Broker) Servant() *expose.Servant {
	required := func(names ...string) (params []expose.Param) {
		for _, n := range names {
			params = append(params, expose.Param{Name: n})
		}
		return params
	}
	subscriber := append(required("subjects", "subscriber"),
		expose.Param{Name: "policy", Optional: true, Default: ""}, expose.Param{Name: "queue", Optional: true, Default: int64(0)})
	matcher := slices.Clone(subscriber)
	matcher[0].Name = "patterns"
	return &expose.Servant{Class: "EventService", Methods: slices.Concat(b.durable.methods(), b.cursors.methods(), []expose.Method{
		{Name: "publish", Params: append(required("subjects", "msg"), expose.Param{Name: "id", Optional: true, Default: ""}, expose.Param{Name: "key", Optional: true, Default: ""}), Func: b.callPublish},
		{Name: "subscribe", Params: subscriber, Contract: expose.Idempotent, Func: func(ctx context.Context, args []any) (any, error) {
			return b.callSubscribe(ctx, args, topic.Parse)
		}},
		{Name: "subscribeMatch", Params: matcher, Contract: expose.Idempotent, Func: func(ctx context.Context, args []any) (any, error) {
			return b.callSubscribe(ctx, args, topic.ParseExpression)
		}},
		{Name: "unsubscribe", Params: required("subjects", "subscriber"), Contract: expose.Idempotent, Func: b.callUnsubscribe},
		{Name: "publish_events", Params: required("publisher", "first", "events"), Direct: b.callPublishEvents},
		{Name: "confirm_events", Params: required("publisher", "first", "events"), Contract: expose.Idempotent, Direct: b.callConfirmEvents},
		{Name: "open_stream", Params: required("options"), Func: b.callOpenStream},
		{Name: "read_stream", Params: required("stream", "wait"), Direct: b.callReadStream},
		{Name: "close_stream", Params: required("stream"), Contract: expose.Idempotent, Func: b.callCloseStream},
		{Name: "topics", Contract: expose.ReadOnly, Func: b.callTopics},
	})}
}
