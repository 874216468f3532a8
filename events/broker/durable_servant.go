package broker

import (
	"cmp"
	"context"
	"math"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topicrules"
)

// maxSettingsBytes bounds the settings of a topic.
const maxSettingsBytes = 64 << 10

// methods returns the remote methods for durable topics. The client gives every write an
// idempotency key, so it can retry.
func (d *durable) methods() []expose.Method {
	topic := expose.Param{Name: "topic"}
	zero := func(name string, value any) expose.Param {
		return expose.Param{Name: name, Optional: true, Default: value}
	}
	return []expose.Method{
		{Name: "create_topic", Params: []expose.Param{topic, zero("keep", 0.0), zero("max_bytes", int64(0)), zero("max_events", int64(0)), zero("settings", ""), zero("replace", false)},
			Contract: expose.Idempotent, Func: d.callCreate},
		{Name: "ensure_topic", Params: []expose.Param{topic}, Contract: expose.Idempotent, Func: d.callEnsure},
		{Name: "remove_topic", Params: []expose.Param{topic}, Contract: expose.Idempotent, Func: d.callRemove},
		{Name: "purge_topic", Params: []expose.Param{topic, {Name: "before"}}, Contract: expose.Idempotent, Func: d.callPurge},
		{Name: "topic_status", Params: []expose.Param{topic}, Contract: expose.ReadOnly, Func: d.callStatus},
		{Name: "event_at", Params: []expose.Param{topic, {Name: "nanoseconds"}}, Contract: expose.ReadOnly, Func: d.callNumberAt},
		{Name: "append_events", Params: []expose.Param{topic, {Name: "next"}, {Name: "events"}, zero("created", int64(0))}, Contract: expose.Idempotent, Direct: d.callAppend},
		{Name: "store_events", Params: []expose.Param{topic, {Name: "next"}, {Name: "events"}, {Name: "delays"}}, Contract: expose.Idempotent, Direct: d.callStore},
		{Name: "read_events", Params: []expose.Param{topic, {Name: "first"}, {Name: "wait"}, zero("cluster", ""), zero("max_bytes", int64(protocol.MaxReplyBytes)), zero("letters", false), zero("created", int64(0))},
			Contract: expose.ReadOnly, Direct: d.callRead},
	}
}

func (d *durable) callCreate(ctx context.Context, args []any) (_ any, err error) {
	var limits fsm.Limits
	if limits.Age, err = secondsOf("keep", args[1]); err != nil {
		return nil, err
	}
	if limits.Bytes, err = countOf("max_bytes", args[2]); err != nil {
		return nil, err
	}
	if limits.Events, err = countOf("max_events", args[3]); err != nil {
		return nil, err
	}
	settings, ok := args[4].(string)
	if !ok || len(settings) > maxSettingsBytes {
		return nil, python.ValueError.New("settings: want a string of at most %d bytes", maxSettingsBytes)
	}
	replaces, ok := args[5].(bool)
	if !ok {
		return nil, python.TypeError.New("replace is %s, want a bool", python.TypeName(args[5]))
	}
	request := ctx
	if limits == (fsm.Limits{}) && settings == protocol.ObjectLog {
		request = topicrules.WithUpkeep(ctx)
	}
	topic, err := d.auth.topicFor(request, registerAction, args[0])
	if err != nil {
		return nil, err
	}
	if replaces {
		return nil, d.replace(ctx, topic, limits, settings)
	}
	return nil, d.create(ctx, topic, limits, settings)
}

// callEnsure serves Python clients of 0.10, which create a topic on its first use.
func (d *durable) callEnsure(ctx context.Context, args []any) (any, error) {
	topic, err := d.auth.topicFor(ctx, registerAction, args[0])
	if err != nil {
		return nil, err
	}
	return d.createIfMissing(ctx, topic, fsm.Limits{}, "")
}

func (d *durable) callRemove(ctx context.Context, args []any) (any, error) {
	topic, err := d.auth.topicFor(ctx, removeAction, args[0])
	if err != nil {
		return nil, err
	}
	if err := d.checkRemoval(ctx, topic); err != nil {
		return nil, err
	}
	if err := d.checkRequeued(ctx, topic, math.MaxUint64); err != nil {
		return nil, err
	}
	r, err := d.apply(ctx, fsm.Command{Kind: fsm.KindRemoveTopics, Names: []string{topic}})
	return r.Count > 0, err
}

func (d *durable) callPurge(ctx context.Context, args []any) (any, error) {
	topic, err := d.auth.topicFor(topicrules.WithUpkeep(ctx), removeAction, args[0])
	if err != nil {
		return nil, err
	}
	before, err := countOf("before", args[1])
	if err != nil {
		return nil, err
	}
	if err := d.checkBounds(ctx, topic, before, true); err != nil {
		return nil, err
	}
	if err := d.checkPurge(ctx, topic, before); err != nil {
		return nil, err
	}
	if err := d.checkRequeued(ctx, topic, before); err != nil {
		return nil, err
	}
	r, err := d.apply(ctx, fsm.Command{Kind: fsm.KindPurge, Name: topic, Number: before})
	return r.Count, err
}

// callStatus returns what the client decodes into a TopicStatus.
func (d *durable) callStatus(ctx context.Context, args []any) (any, error) {
	topic, err := d.auth.topicFor(ctx, subscribeAction, args[0])
	if err != nil {
		return nil, err
	}
	if !d.isRunning() {
		return nil, errNotRunning()
	}
	view, err := d.cluster.View(ctx)
	if err != nil {
		return nil, unavailable(err)
	}
	t, ok := view.Topic(topic)
	if !ok {
		return nil, protocol.Refusal(topic, fsm.Result{Code: fsm.UnknownTopic})
	}
	now := d.timeOf(view)
	subscriptions := []any{}
	for c := range t.Cursors() {
		backlog := t.Backlog(&c, now, nil)
		dead, letters := view.DeadLetters(&c)
		subscriptions = append(subscriptions, map[string]any{
			"name": c.Name, "next": oldestUnacked(&c), "pending": backlog.Ready, "waiting": backlog.Waiting,
			"tries": c.Tries, "dead": cmp.Or(c.Dead, dead), "dead_letters": letters,
			"callback": c.Callback, "callbacks": len(consumersOf(view, &c)), "timeout": timeoutOf(view, &c).Seconds(),
		})
	}
	return map[string]any{
		"topic": t.Name, "keep": t.Limits.Age.Seconds(), "max_bytes": t.Limits.Bytes, "max_events": t.Limits.Events, "settings": t.Settings,
		"first": t.First, "last": t.Last, "bytes": t.Bytes, "delayed": t.Delayed(now), "subscriptions": subscriptions, "cluster": view.ClusterID(),
		"created": t.Created,
	}, nil
}

// oldestUnacked returns the offset before which a subscription has acknowledged all events.
func oldestUnacked(x *fsm.Cursor) uint64 {
	for scheduled := range x.Schedule.From(0) {
		return min(x.Next, scheduled)
	}
	return x.Next
}

func (d *durable) callNumberAt(ctx context.Context, args []any) (any, error) {
	topic, err := d.auth.topicFor(ctx, subscribeAction, args[0])
	if err != nil {
		return nil, err
	}
	at, ok := args[1].(int64)
	if !ok {
		return nil, python.TypeError.New("nanoseconds: want a number")
	}
	if !d.isRunning() {
		return nil, errNotRunning()
	}
	return d.numberAt(ctx, topic, at)
}

func (d *durable) callAppend(ctx context.Context, args *expose.Decoder, result *expose.Encoder) error {
	name, next, encoded := args.String(), args.Uint64(), args.Bytes()
	var created uint64
	if args.More() {
		created = args.Uint64()
	}
	if err := args.Err(); err != nil {
		return err
	}
	r, err := d.store(ctx, name, created, next, encoded, nil)
	if err != nil {
		return err
	}
	result.Uint64(r.Number)
	return nil
}

// callStore is callAppend with delays, and also returns how many of the events were new.
func (d *durable) callStore(ctx context.Context, args *expose.Decoder, result *expose.Encoder) error {
	name, next, encoded, delays := args.String(), args.Uint64(), args.Bytes(), args.Bytes()
	if err := args.Err(); err != nil {
		return err
	}
	r, err := d.store(ctx, name, 0, next, encoded, delays)
	if err != nil {
		return err
	}
	result.Value([]any{r.Number, r.Count})
	return nil
}

// store checks and appends the events of a call.
func (d *durable) store(ctx context.Context, name string, created, next uint64, encoded, delays []byte) (fsm.Result, error) {
	topic, err := d.auth.topicFor(ctx, publishAction, name)
	if err != nil {
		return fsm.Result{}, err
	}
	if err := d.checkCreated(topic, created); err != nil {
		return fsm.Result{}, err
	}
	events, err := protocol.ParseNewEvents(encoded)
	if err != nil {
		return fsm.Result{}, valueError(err)
	}
	isDelayed, err := protocol.ParseDelays(delays, events)
	if err != nil {
		return fsm.Result{}, valueError(err)
	}
	command := fsm.Command{Kind: fsm.KindAppend, Name: topic, Events: events, Expect: next}
	if isDelayed {
		command.Kind = fsm.KindAppendDelayed
	}
	return d.appendOne(ctx, command)
}

func (d *durable) callRead(ctx context.Context, args *expose.Decoder, result *expose.Encoder) error {
	name, from, seconds, cluster, maxBytes := args.String(), args.Uint64(), args.Float64(), "", uint64(protocol.MaxReplyBytes)
	if args.More() {
		cluster = args.String()
	}
	if args.More() {
		maxBytes = args.Uint64()
	}
	letters := args.More() && args.Bool()
	var created uint64
	if args.More() {
		created = args.Uint64()
	}
	if err := args.Err(); err != nil {
		return err
	}
	topic, err := topicOf(name)
	if err != nil {
		return err
	}
	wait, err := secondsOf("wait", seconds)
	if err != nil {
		return err
	}
	reading := &grant{topics: []string{topic}}
	if err := d.auth.renew(ctx, reading); err != nil {
		return err
	}
	checkSource := func() error { return cmp.Or(d.checkCluster(cluster), d.checkCreated(topic, created)) }
	if err := checkSource(); err != nil {
		return err
	}
	if err := d.checkBounds(ctx, topic, from, true); err != nil {
		return cmp.Or(checkSource(), err) // a changed cluster or topic is the better explanation
	}
	events, err := d.read(ctx, readRequest{topic, from, int(min(maxBytes, protocol.MaxReplyBytes)), letters}, min(wait, maxReadWait))
	if err == nil {
		err = d.auth.renew(ctx, reading) // the ACL may have changed during the wait
	}
	if err == nil {
		err = checkSource() // this node may have lagged at the first check
	}
	if err != nil {
		return err
	}
	result.Bytes(events)
	return nil
}

// appendStored encodes events in the format of the segment files.
func appendStored(b []byte, events []fsm.Event) []byte {
	size := len(b)
	for i := range events {
		size += protocol.EventOverhead + len(events[i].ID) + len(events[i].Key) + len(events[i].Data)
	}
	b = append(make([]byte, 0, size), b...)
	for i := range events {
		b = fsm.AppendEvent(b, &events[i])
	}
	return b
}
