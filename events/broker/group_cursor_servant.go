package broker

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

const (
	maxNext       = 1000 // events per reply
	maxWorkerName = 200  // bytes
)

// methods returns the remote methods for durable subscriptions.
func (cs *cursors) methods() []expose.Method {
	params := func(names ...string) (list []expose.Param) {
		for _, n := range names {
			list = append(list, expose.Param{Name: n})
		}
		return list
	}
	optional := func(name string, value any) expose.Param {
		return expose.Param{Name: name, Optional: true, Default: value}
	}
	return []expose.Method{
		{Name: "subscribe_durable", Params: append(params("topic", "name", "subscriber"), optional("start", "first"), optional("tries", int64(0)), optional("dead", ""), optional("timeout", nil)),
			Contract: expose.Idempotent, Func: cs.callSubscribe},
		{Name: "open_subscription", Params: params("topic", "name", "options", "held"), Func: cs.callOpen},
		{Name: "next_events", Params: append(params("subscriber", "most", "kept", "wait"), optional("received", []byte{})), Direct: cs.callNext},
		{Name: "confirm_receipt", Params: append(params("subscriber", "received"), optional("withdrawn", []byte{})), Contract: expose.Idempotent, Func: cs.callReceipt},
		{Name: "subscription_problems", Contract: expose.ReadOnly, Func: cs.callProblems},
		{Name: "subscribers_since", Params: params("name"), Contract: expose.ReadOnly, Func: cs.callSubscribersSince},
		{Name: "subscriber_names", Params: params("name"), Contract: expose.ReadOnly, Func: cs.callSubscriberNames},
		{Name: "leave_subscription", Params: params("subscriber"), Contract: expose.Idempotent, Func: cs.callLeave},
		{Name: "ack_events", Params: append(params("topic", "name", "events"), optional("group", "")), Contract: expose.Idempotent, Func: cs.callAck},
		{Name: "extend_events", Params: params("subscriber", "events"), Contract: expose.Idempotent, Func: cs.callExtend},
		{Name: "retry_events", Params: append(params("topic", "name", "events", "delay"), optional("error", ""), optional("group", ""), optional("error_class", "")),
			Contract: expose.Idempotent, Func: cs.callRetry},
		{Name: "reject_events", Params: append(params("topic", "name", "events"), optional("error", ""), optional("group", ""), optional("error_class", "")),
			Contract: expose.Idempotent, Func: cs.callReject},
		{Name: "requeue_events", Params: append(params("topic", "name"), optional("id", ""), optional("first", int64(0)), optional("last", int64(0))),
			Contract: expose.Idempotent, Func: cs.callRequeue},
		{Name: "remove_subscription", Params: params("topic", "name"), Contract: expose.Idempotent, Func: cs.callRemove},
	}
}

// idFor returns the id of a durable subscription, if the caller may subscribe to the topic.
func (cs *cursors) idFor(ctx context.Context, topic, name any) (id cursorID, err error) {
	if id.topic, err = cs.auth.topicFor(ctx, subscribeAction, topic); err != nil {
		return id, err
	}
	text, ok := name.(string)
	if !ok {
		return id, python.TypeError.New("name: want a string")
	}
	if err := checkText("subscription", text); err != nil {
		return id, valueError(err)
	}
	id.name = text
	return id, nil
}

// callSubscribe serves subscribe_durable(topic, name, subscriber, start, tries, dead, timeout). It
// adds the subscriber as a callback. A new subscription begins at start: "first", "new", "last" or
// an offset.
func (cs *cursors) callSubscribe(ctx context.Context, args []any) (any, error) {
	id, err := cs.idFor(ctx, args[0], args[1])
	if err != nil {
		return nil, err
	}
	sub, err := subscriberOf(args[2])
	if err != nil {
		return nil, err
	}
	if info := core.CallInfoFrom(ctx); info != nil && sub.Serializer == "" {
		sub.Serializer = info.Serializer // the caller's program is known to support this serializer
	}
	want, _, err := settingsOf(map[string]any{"from": int64(0), "tries": args[4], "dead": args[5], "ack_wait": int64(0)})
	if err != nil {
		return nil, err
	}
	var timeout *time.Duration // nil keeps the subscription's timeout
	if args[6] != nil {
		d, err := secondsOf("timeout", args[6])
		if err != nil {
			return nil, err
		}
		timeout = &d
	}
	want.Callback, want.Serializer = sub.URI, sub.Serializer
	if !cs.isRunning() {
		return nil, errNotRunning()
	}
	switch start := args[3].(type) {
	case int64:
		if start < 0 {
			return nil, python.ValueError.New("start: got %d, want new, first, last or an offset from 1", start)
		}
		want.from = uint64(max(start, 1))
	case string:
		t, _ := cs.cluster.LocalView().Topic(id.topic)
		from, ok := map[string]uint64{"new": 0, "first": 1, "last": max(t.Last, 1)}[start]
		if !ok {
			return nil, python.ValueError.New("start: got %q, want new, first, last or an offset", start)
		}
		want.from = from
	default:
		return nil, python.TypeError.New("start: want new, first, last or an offset")
	}
	if err := cs.ensure(ctx, id, want); err != nil {
		return nil, err
	}
	return nil, cs.addConsumer(ctx, id, sub, timeout)
}

// callOpen makes the caller a subscriber until its connection ends. Held are the events that it got
// from the previous leader. The reply has the subscriber's key and the events that it may retain. A
// follower replies with the leader's address instead, which may be empty.
func (cs *cursors) callOpen(ctx context.Context, args []any) (any, error) {
	id, err := cs.idFor(ctx, args[0], args[1])
	if err != nil {
		return nil, err
	}
	options, ok := args[2].(map[string]any)
	encoded, ok2 := args[3].([]byte)
	if !ok || !ok2 {
		return nil, python.TypeError.New("want a dict of options and the bytes of ranges")
	}
	var wanted claims
	wanted.token, _ = options["group"].(string)
	if wanted.held, err = protocol.ParseRanges(encoded); err != nil {
		return nil, valueError(err)
	}
	if options["running"] != nil {
		if wanted.running, err = holdsOf(options["running"]); err != nil {
			return nil, err
		}
	}
	want, ackWait, err := settingsOf(options)
	if err != nil {
		return nil, err
	}
	if !cs.isRunning() {
		return nil, errNotRunning()
	}
	elsewhere := map[string]any{"leader": cs.cluster.LeaderAddress()}
	if !cs.leads() {
		return elsewhere, nil
	}
	if err := cs.ensure(ctx, id, want); err != nil {
		return nil, err
	}
	c, err := cs.get(id)
	if err != nil {
		return elsewhere, nil
	}
	left, _ := options["left"].(string)
	m, err := c.join(cs.memberOptionsOf(ctx, options, ackWait))
	if err != nil {
		if errors.Is(err, errNotLeader) {
			return elsewhere, nil
		}
		return nil, err
	}
	if err := core.Track(ctx, m); err != nil {
		return nil, unavailable(err)
	}
	retained, token, err := c.resume(ctx, m, cs.member(left), wanted)
	if err != nil {
		return nil, unavailable(err)
	}
	// End the old session only after resume has moved its events to the new one. Otherwise other
	// subscribers could take them.
	cs.leave(ctx, left)
	reply := map[string]any{"key": m.key, "held": protocol.AppendRanges(nil, retained), "receipts": m.receipts, "attempts": m.numbered}
	if m.wantsToken && token != "" {
		reply["group"] = token
	}
	return reply, nil
}

// memberOptionsOf describes the caller of open_subscription.
func (cs *cursors) memberOptionsOf(ctx context.Context, options map[string]any, ackWait time.Duration) memberOptions {
	o := memberOptions{ackWait: ackWait, identity: identityOf(cs.auth.Who(ctx))}
	name, _ := options["worker"].(string)
	o.name = strings.Clone(strings.ToValidUTF8(name[:min(len(name), maxWorkerName)], ""))
	o.receipts, _ = options["receipts"].(bool)
	o.numbered, _ = options["attempts"].(bool)
	o.wantsLetters, _ = options["letters"].(bool)
	_, o.wantsToken = options["group"].(string)
	if info := core.CallInfoFrom(ctx); info != nil && info.Peer != nil {
		o.address = info.Peer.String()
	}
	return o
}

// settingsOf parses the options of a subscriber.
func settingsOf(options map[string]any) (want deliverySettings, ackWait time.Duration, err error) {
	if want.from, err = countOf("from", options["from"]); err != nil {
		return want, 0, err
	}
	tries, err := countOf("tries", options["tries"])
	if err != nil || tries > maxTries {
		return want, 0, python.ValueError.New("tries: got %v, want at most %d", options["tries"], maxTries)
	}
	want.Tries = int(tries)
	want.again, _ = options["again"].(bool)
	want.Dead, _ = options["dead"].(string)
	if want.Dead != "" {
		if want.Dead, err = topicOf(want.Dead); err != nil {
			return want, 0, err
		}
	}
	ackWait, err = secondsOf("ack_wait", options["ack_wait"])
	return want, min(max(ackWait, protocol.MinAckWait), protocol.MaxAckWait), err
}

// callNext returns a status byte and the next events of a subscriber. The argument kept has the
// ranges that the subscriber has prefetched, and received those that its program has got since the
// last call.
func (cs *cursors) callNext(ctx context.Context, args *expose.Decoder, result *expose.Encoder) error {
	key, most, encoded, seconds := args.String(), args.Int(), args.Bytes(), args.Float64()
	var receipts []byte
	if args.More() {
		receipts = args.Bytes()
	}
	if err := args.Err(); err != nil {
		return err
	}
	buffered, err := protocol.ParseRanges(encoded)
	received, err2 := protocol.ParseRanges(receipts)
	if err := errors.Join(err, err2); err != nil {
		return valueError(err)
	}
	wait, err := secondsOf("wait", seconds)
	if err != nil {
		return err
	}
	m := cs.member(key)
	if m == nil || m.isAwaited() {
		result.Bytes([]byte{byte(protocol.NextGone)})
		return nil
	}
	m.beginRequest()
	defer m.endRequest()
	m.receive(received...)
	contended := m.reconcile(buffered)
	var events []delivery
	if most > 0 {
		events, err = m.take(ctx, m, min(most, maxNext), min(wait, maxReadWait))
	} else if m.needsToken() {
		// A busy worker must reopen its subscription too, since its extensions are refused until it
		// has the token.
		err = errNotLeader
	}
	if errors.Is(err, errNotLeader) {
		result.Bytes([]byte{byte(protocol.NextGone)})
		return nil
	}
	if err == nil {
		err = cs.auth.renew(ctx, m.grant)
	}
	if err != nil {
		return err
	}
	answer := []byte{byte(protocol.NextOpen)}
	if m.receipts {
		answer = protocol.AppendNotes(answer, contended, notesOf(events))
	}
	if m.numbered {
		answer = protocol.AppendAttempts(answer, attemptsOf(events))
	}
	plain := make([]fsm.Event, len(events))
	for i := range events {
		plain[i] = events[i].Event
	}
	if !m.wantsLetters {
		plain = withoutLetters(plain)
	}
	result.Bytes(appendStored(answer, plain))
	return nil
}

// callReceipt takes receipts that cannot wait for the subscriber's next poll.
func (cs *cursors) callReceipt(_ context.Context, args []any) (any, error) {
	key, _ := args[0].(string)
	encoded, _ := args[1].([]byte)
	received, err := protocol.ParseRanges(encoded)
	if err != nil {
		return nil, valueError(err)
	}
	encoded, ok := args[2].([]byte)
	if !ok {
		return nil, python.TypeError.New("withdrawn: want the bytes of ranges")
	}
	withdrawn, err := protocol.ParseRanges(encoded)
	if err != nil {
		return nil, valueError(err)
	}
	if m := cs.member(key); m != nil {
		m.receive(received...)
		m.withdraw(withdrawn)
	}
	return nil, nil
}

// callLeave removes a subscriber without waiting for its connection to end.
func (cs *cursors) callLeave(ctx context.Context, args []any) (any, error) {
	key, _ := args[0].(string)
	cs.leave(ctx, key)
	return nil, nil
}

func (cs *cursors) leave(ctx context.Context, key string) {
	if m := cs.member(key); m != nil {
		core.Untrack(ctx, m)
		m.remove()
	}
}

// callSubscribersSince returns when each subscriber has joined this node, in microseconds since 1970.
func (cs *cursors) callSubscribersSince(ctx context.Context, args []any) (any, error) {
	return cs.describeSubscribers(ctx, args, func(m *member) any { return m.joined.UnixMicro() })
}

// callSubscriberNames returns the name that each subscriber has given itself.
func (cs *cursors) callSubscriberNames(ctx context.Context, args []any) (any, error) {
	return cs.describeSubscribers(ctx, args, func(m *member) any { return m.name })
}

// describeSubscribers returns a value for each subscriber of the subscriptions with a name. Only the
// leader has subscribers. It omits the topics that the caller may not subscribe to.
func (cs *cursors) describeSubscribers(ctx context.Context, args []any, describe func(*member) any) (any, error) {
	allowed, err := cs.auth.Allowed(ctx, subscribeAction)
	if err != nil {
		return nil, err
	}
	name, ok := args[0].(string)
	if !ok {
		return nil, python.TypeError.New("name: want a string")
	}
	cs.mu.Lock()
	members := slices.Collect(maps.Values(cs.members))
	cs.mu.Unlock()
	values := []any{}
	for _, m := range members {
		if m.id.name == name && allowed(m.id.topic) && !m.isAwaited() {
			values = append(values, describe(m))
		}
	}
	return values, nil
}

func (cs *cursors) callAck(ctx context.Context, args []any) (any, error) {
	id, err := cs.idFor(ctx, args[0], args[1])
	if err != nil {
		return nil, err
	}
	encoded, ok := args[2].([]byte)
	if !ok {
		return nil, python.TypeError.New("events: want the bytes of ranges")
	}
	ranges, err := protocol.ParseRanges(encoded)
	if err != nil {
		return nil, valueError(err)
	}
	created, err := cs.checkToken(ctx, id, args[3])
	if err != nil {
		return nil, err
	}
	var last uint64
	for _, r := range ranges {
		last = max(last, r.Last)
	}
	if err := cs.checkBounds(ctx, id.topic, last, false); err != nil {
		return nil, err
	}
	if err := cs.acknowledge(ctx, id, created, ranges); err != nil {
		return nil, err
	}
	cs.countAcknowledged(id, ranges)
	return nil, nil
}

func (cs *cursors) callRemove(ctx context.Context, args []any) (any, error) {
	id, err := cs.idFor(ctx, args[0], args[1])
	if err != nil {
		return nil, err
	}
	r, err := cs.apply(ctx, removal(id))
	return r.Count > 0, err
}

// removal is the command that removes a subscription.
func removal(id cursorID) fsm.Command {
	return fsm.Command{Kind: fsm.KindRemoveCursor, Name: id.topic, Cursor: &fsm.Cursor{Name: id.name}}
}

// attemptsOf returns the numbers of the attempts.
func attemptsOf(events []delivery) []int {
	attempts := make([]int, len(events))
	for i := range events {
		attempts[i] = events[i].attempt
	}
	return attempts
}

// notesOf returns the notes of those deliveries that need one.
func notesOf(events []delivery) (notes []protocol.Note) {
	for i := range events {
		if e := &events[i]; e.lost > 0 || e.confirm {
			notes = append(notes, protocol.Note{Offset: e.Number, Lost: e.lost, Confirm: e.confirm})
		}
	}
	return notes
}
