package broker

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/events/topic"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/leaderwrite"
)

const (
	maxPublishBytes = 256 << 10 // and one event more
	maxSubjects     = 1000      // of one call
	maxPatterns     = 1_000     // of a subscription
	applyTimeout    = 5 * time.Second
)

// Servant returns the object to register under [ObjectID]. The methods publish, subscribe,
// subscribeMatch and unsubscribe are Pyro3's; the others are what [Client] uses.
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

func (b *Broker) callPublish(ctx context.Context, args []any) (any, error) {
	subjects, err := textList("subjects", args[0])
	if err != nil {
		return nil, err
	}
	for _, s := range subjects {
		if _, err := b.auth.topicFor(ctx, publishAction, s); err != nil {
			return nil, err
		}
	}
	s, err := serializerOf(ctx)
	if err != nil {
		return nil, err
	}
	payload, err := s.AppendValue(nil, args[1])
	if err != nil {
		return nil, python.TypeError.New("msg: %v", err)
	}
	events := make([]protocol.Submission, len(subjects))
	for i, topic := range subjects {
		events[i] = protocol.Submission{Topic: topic, Serializer: s.ID(), Payload: payload}
	}
	if !b.isRunning() {
		return nil, errNotRunning()
	}
	commands, others := splitDurable(b.cluster.LocalView(), events, nil)
	if err := setIDAndKey(commands, len(others) > 0, args[2], args[3]); err != nil {
		return nil, err
	}
	most := protocol.MaxDurableBytes
	if len(others) > 0 {
		most = protocol.MaxEventBytes
	}
	if len(payload) > most {
		return nil, python.ValueError.New("msg of %d bytes: want at most %d", len(payload), most)
	}
	for _, k := range b.durable.appendAll(ctx, commands) {
		if k.Unsure {
			return nil, python.TimeoutError.New("topic %s: no majority of the nodes answers: the event may have been published", quoted(k.Topic))
		}
		if err := k.Err(); err != nil {
			return nil, err
		}
	}
	return nil, b.publishParts(ctx, protocol.PublisherID{}, 0, others)
}

// serializerOf returns the serializer of a call, so that tuples, sets and so on arrive as what they
// are.
func serializerOf(ctx context.Context) (python.Serializer, error) {
	name := protocol.DefaultSerializer
	if info := core.CallInfoFrom(ctx); info != nil {
		name = info.Serializer
	}
	s, ok := python.SerializerByName(name)
	if !ok {
		return nil, python.ValueError.New("unknown serializer %q", name)
	}
	return s, nil
}

// setIDAndKey gives the events of a call the id and the key that the caller wants.
func setIDAndKey(commands []fsm.Command, others bool, id, key any) error {
	idText, ok1 := id.(string)
	keyText, ok2 := key.(string)
	switch {
	case !ok1 || !ok2 || len(idText) > protocol.MaxIDBytes || len(keyText) > protocol.MaxIDBytes:
		return python.ValueError.New("id and key: want strings of at most %d bytes", protocol.MaxIDBytes)
	case others && idText+keyText != "":
		return python.ValueError.New("id and key are for topics that were created with create_topic")
	}
	for _, c := range commands {
		for i := range c.Events {
			c.Events[i].ID, c.Events[i].Key = idText, keyText
		}
	}
	return nil
}

// publishParts gives events to those who subscribe now.
func (b *Broker) publishParts(ctx context.Context, id protocol.PublisherID, first uint64, parts []part) error {
	for _, p := range parts {
		if err := b.router.publish(ctx, id, first+uint64(p.first), p.events); err != nil {
			return err
		}
	}
	return nil
}

// numberedEvents is what a publisher that numbers its events gives to a node.
type numberedEvents struct {
	publisher protocol.PublisherID
	first     uint64
	events    []protocol.Submission
}

func parseNumbered(args *expose.Decoder) (n numberedEvents, err error) {
	publisher, first, encoded := args.Bytes(), args.Int64(), args.Bytes()
	if err := args.Err(); err != nil {
		return n, err
	}
	if len(publisher) != len(n.publisher) {
		return n, python.ValueError.New("publisher: want %d bytes", len(n.publisher))
	}
	copy(n.publisher[:], publisher)
	if first < 1 || n.publisher == (protocol.PublisherID{}) || isReserved(n.publisher) {
		return n, python.ValueError.New("publisher %x, first %d: want a number from 1 and an id", publisher, first)
	}
	n.first = uint64(first)
	if len(encoded) > maxPublishBytes+protocol.MaxEventBytes+1024 {
		return n, python.ValueError.New("events: want bytes, at most %d", maxPublishBytes)
	}
	if n.events, err = protocol.ParseSubmissions(encoded); err != nil {
		return n, valueError(err)
	}
	return n, nil
}

// splitDurable names the commands for durable topics, so that each runs once.
func (n *numberedEvents) splitDurable(v *fsm.View, denied []protocol.AppendResult) (commands []fsm.Command, others []part) {
	commands, others = splitDurable(v, n.events, denied)
	for i := range commands {
		c := &commands[i]
		c.Session, c.Sequence, c.Floor = string(n.publisher[:]), n.first+c.Sequence, n.first
	}
	return commands, others
}

// callPublishEvents is publish for many events, whose publisher numbers them. They may come from
// several parts of a program, so it publishes those that it may. It returns what became of those
// for durable topics and of those that were refused, or None if all is well.
func (b *Broker) callPublishEvents(ctx context.Context, args *expose.Decoder, result *expose.Encoder) error {
	n, err := parseNumbered(args)
	if err != nil {
		return err
	}
	if !b.isRunning() {
		return errNotRunning()
	}
	denied, err := b.auth.denied(ctx, n.events)
	if err != nil {
		return err
	}
	commands, others := n.splitDurable(b.cluster.LocalView(), denied)
	results := append(b.durable.appendAll(ctx, commands), denied...)
	if len(others) == 0 {
		leaderwrite.TellLeader(ctx, b.cluster.LeaderAddress())
	}
	if err := b.publishParts(ctx, n.publisher, n.first, others); err != nil {
		return err
	}
	if slices.ContainsFunc(results, func(k protocol.AppendResult) bool { return !k.OK() }) {
		result.Value(resultList(results))
	} else {
		result.Nil()
	}
	return nil
}

// callConfirmEvents makes sure that durable topics have what may have been published to them, and
// tells which those are. It does nothing for others.
func (b *Broker) callConfirmEvents(ctx context.Context, args *expose.Decoder, result *expose.Encoder) error {
	n, err := parseNumbered(args)
	if err != nil {
		return err
	}
	if !b.isRunning() {
		return errNotRunning()
	}
	view, err := b.cluster.View(ctx) // a topic that is new may be why nobody knows
	if err != nil {
		return unavailable(err)
	}
	denied, err := b.auth.denied(ctx, n.events)
	if err != nil {
		return err
	}
	commands, _ := n.splitDurable(view, denied)
	results := append(b.durable.appendAll(ctx, commands), denied...)
	if slices.ContainsFunc(results, func(k protocol.AppendResult) bool { return k.Unsure }) {
		return unavailable(errors.New("no majority"))
	}
	result.Value(resultList(results))
	return nil
}

func (b *Broker) callSubscribe(ctx context.Context, args []any, parse func(string) (topic.Pattern, error)) (any, error) {
	texts, err := textList("subjects", args[0])
	if err != nil {
		return nil, err
	}
	sub, err := subscriberOf(args[1])
	if err != nil {
		return nil, err
	}
	if info := core.CallInfoFrom(ctx); info != nil && sub.Serializer == "" {
		sub.Serializer = info.Serializer // the one that its program speaks
	}
	policy, queue, err := limitsOf(args[2], args[3])
	if err != nil {
		return nil, err
	}
	sub.Policy, sub.Queue = string(policy), queue
	for _, text := range texts {
		p, err := parse(text)
		if err != nil {
			return nil, valueError(err)
		}
		if err := b.auth.Check(ctx, subscribeAction, p.Glob()); err != nil {
			return nil, err
		}
		sub.Patterns = append(sub.Patterns, p.String())
	}
	if !b.isRunning() {
		return nil, errNotRunning()
	}
	if old, ok := b.cluster.LocalView().Subscriber(sub.URI); ok {
		sub.Owner = old.Owner // it stays where it is
		if len(old.Patterns)+len(sub.Patterns) > maxPatterns {
			return nil, python.ValueError.New("subscriber %s has %d patterns: want at most %d", sub.URI, len(old.Patterns)+len(sub.Patterns), maxPatterns)
		}
	}
	sub.Owner = b.callbacks.ownerFor(sub.Owner)
	return nil, b.change(ctx, fsm.Command{Kind: fsm.KindSubscribe, Subscriber: sub})
}

// change changes subscriptions, and returns when all nodes that answer know of it.
func (b *Broker) change(ctx context.Context, c fsm.Command) error {
	c.Actor = b.auth.Who(ctx)
	ctx, cancel := context.WithTimeout(ctx, applyTimeout)
	defer cancel()
	if _, err := b.cluster.Apply(ctx, c); err != nil {
		return python.ConnectionClosedError.New("event server: %v", err) // so that clients try another node
	}
	view, err := b.cluster.View(ctx)
	if err != nil {
		return python.ConnectionClosedError.New("event server: %v", err)
	}
	b.peers.waitPropagated(ctx, 0, view.SubscribersVersion())
	return nil
}

func (b *Broker) callUnsubscribe(ctx context.Context, args []any) (any, error) {
	texts, err := textList("subjects", args[0])
	if err != nil {
		return nil, err
	}
	sub, err := subscriberOf(args[1])
	if err != nil {
		return nil, err
	}
	if !b.isRunning() {
		return nil, errNotRunning()
	}
	var patterns []string
	for _, text := range texts {
		known, err := b.unsubscribable(ctx, text)
		if err != nil {
			return nil, err
		}
		patterns = append(patterns, known...)
	}
	if len(patterns) == 0 {
		return nil, nil // nobody can have subscribed to them
	}
	return nil, b.change(ctx, fsm.Command{Kind: fsm.KindUnsubscribe, Name: sub.URI, Names: patterns})
}

// unsubscribable returns the patterns that a text may stand for, since Pyro3 takes topics and
// expressions in one call. It leaves out one that the caller may not subscribe to, if there is
// another.
func (b *Broker) unsubscribable(ctx context.Context, text string) (patterns []string, err error) {
	allowed, err := b.auth.Allowed(ctx, subscribeAction)
	if err != nil {
		return nil, err
	}
	denied := ""
	for _, parse := range []func(string) (topic.Pattern, error){topic.Parse, topic.ParseExpression} {
		p, err := parse(text)
		switch {
		case err != nil:
		case allowed(p.Glob()):
			patterns = append(patterns, p.String())
		default:
			denied = cmp.Or(denied, p.Glob())
		}
	}
	if len(patterns) == 0 && denied != "" {
		return nil, b.auth.Check(ctx, subscribeAction, denied)
	}
	return patterns, nil
}

func (b *Broker) callOpenStream(ctx context.Context, args []any) (any, error) {
	options, ok := args[0].(map[string]any)
	if !ok {
		return nil, python.TypeError.New("options: want a dict")
	}
	var patterns []topic.Pattern
	for key, parse := range map[string]func(string) (topic.Pattern, error){"topics": topic.Parse, "expressions": topic.ParseExpression} {
		if options[key] == nil {
			continue
		}
		texts, err := textList(key, options[key])
		if err != nil {
			return nil, err
		}
		for _, text := range texts {
			p, err := parse(text)
			if err != nil {
				return nil, valueError(err)
			}
			patterns = append(patterns, p)
		}
	}
	if len(patterns) == 0 || len(patterns) > maxPatterns {
		return nil, python.ValueError.New("%d topics and expressions: want 1 to %d", len(patterns), maxPatterns)
	}
	policy, queue, err := limitsOf(options["policy"], options["queue"])
	if err != nil {
		return nil, err
	}
	return b.streams.open(ctx, patterns, policy, queue)
}

// callReadStream sends large batches from where they are, which saves a copy for each stream.
func (b *Broker) callReadStream(ctx context.Context, args *expose.Decoder, result *expose.Encoder) error {
	var stream, wait any
	args.Value(&stream)
	args.Value(&wait)
	if err := args.Err(); err != nil {
		return err
	}
	id, ok := stream.(string)
	seconds, isFloat := wait.(float64)
	if n, isInt := wait.(int64); isInt {
		seconds, isFloat = float64(n), true
	}
	if !ok || !isFloat || math.IsNaN(seconds) {
		return python.TypeError.New("want the stream's id and seconds to wait")
	}
	if !b.isRunning() {
		return errNotRunning()
	}
	seconds = min(max(seconds, 0), maxReadWait.Seconds())
	batch, err := b.streams.read(ctx, id, time.Duration(seconds*float64(time.Second)))
	if err != nil {
		return err
	}
	result.Bytes(batch)
	return nil
}

func (b *Broker) callCloseStream(_ context.Context, args []any) (any, error) {
	id, ok := args[0].(string)
	if !ok {
		return nil, python.TypeError.New("want the stream's id")
	}
	b.streams.close(id)
	return nil, nil
}

var kindNames = map[topic.Kind]string{topic.Exact: "topic", topic.Wildcard: "wildcard", topic.Expression: "expression"}

// topicInfo is an item of the list that the method topics returns.
type topicInfo struct {
	Pattern, Kind             string
	Streams, Callbacks, Nodes int
	Published                 uint64
}

// topicInfos are those of a node, by [Pattern.String].
type topicInfos map[string]*topicInfo

func (t topicInfos) of(p topic.Pattern) *topicInfo {
	if t[p.String()] == nil {
		t[p.String()] = &topicInfo{Pattern: p.Text(), Kind: kindNames[p.Kind()]}
	}
	return t[p.String()]
}

// callTopics lists what [TopicInfo] describes.
func (b *Broker) callTopics(ctx context.Context, _ []any) (any, error) {
	seen, err := b.auth.visible(ctx)
	if err != nil {
		return nil, err
	}
	infos := topicInfos{}
	b.peers.mu.Lock()
	for _, p := range b.peers.nodes {
		for _, x := range p.patterns {
			infos.of(x).Nodes++
		}
	}
	b.peers.mu.Unlock()
	b.router.mu.Lock()
	for p, n := range b.router.streams.Patterns() {
		infos.of(p).Streams = n
	}
	for _, cb := range b.callbacks.all {
		for _, p := range cb.patterns {
			infos.of(p).Callbacks++
		}
	}
	for name, n := range b.router.published {
		if p, err := topic.Parse(name); err == nil {
			infos.of(p).Published = n
		}
	}
	b.router.mu.Unlock()
	if b.isRunning() {
		for t := range b.cluster.LocalView().Topics("") {
			if p, err := topic.Parse(t.Name); err == nil && !topic.IsCluster(t.Name) {
				infos.of(p).Kind, infos.of(p).Published = "durable", t.Last
			}
		}
	}
	list := []any{}
	for _, key := range slices.Sorted(maps.Keys(infos)) {
		if p, err := topic.FromString(key); err != nil || !seen(p) {
			continue
		}
		i := infos[key]
		list = append(list, map[string]any{"pattern": i.Pattern, "kind": i.Kind, "streams": i.Streams, "callbacks": i.Callbacks, "nodes": i.Nodes, "published": i.Published})
	}
	return list, nil
}

// textList takes one string, or several in a list, tuple or set.
func textList(what string, v any) ([]string, error) {
	if text, ok := v.(string); ok {
		return []string{text}, nil
	}
	items, isList := python.Sequence(v)
	if len(items) > maxSubjects {
		return nil, python.ValueError.New("%d %s: want at most %d", len(items), what, maxSubjects)
	}
	list, ok := python.Texts(items)
	if !isList || !ok {
		return nil, python.TypeError.New("%s: want a string or a list of strings", what)
	}
	return list, nil
}

// subscriberOf takes a proxy, a URI or its text: that is the subscriber's identity.
func subscriberOf(v any) (fsm.Subscriber, error) {
	var sub fsm.Subscriber
	var uri python.URI
	switch v := v.(type) {
	case python.ProxyState:
		uri, sub.Serializer = v.URI, v.Serializer
	case python.URI:
		uri = v
	case string:
		var err error
		if uri, err = python.ParseURI(v); err != nil {
			return sub, valueError(err)
		}
	default:
		return sub, python.TypeError.New("subscriber: want a proxy, or pass an object that is registered in a daemon")
	}
	if uri.Protocol != "PYRO" || uri.Socket != "" {
		return sub, python.ValueError.New("subscriber %s: want PYRO:object@host:port, which all nodes can reach", uri)
	}
	if _, ok := python.SerializerByName(sub.Serializer); !ok {
		sub.Serializer = "" // a Python that prefers one that is not known here has others, too
	}
	if sub.URI = uri.String(); len(sub.URI) > maxURIBytes {
		return sub, python.ValueError.New("subscriber's URI has %d bytes: want at most %d", len(sub.URI), maxURIBytes)
	}
	return sub, nil
}

// limitsOf checks a policy and the size of a queue; None stands for the defaults.
func limitsOf(policy, queue any) (protocol.Policy, int, error) {
	text, ok := policy.(string)
	if !ok && policy != nil {
		return "", 0, python.TypeError.New("policy: want a string")
	}
	p, err := protocol.ParsePolicy(text)
	if err != nil {
		return "", 0, valueError(err)
	}
	n, ok := queue.(int64)
	if !ok && queue != nil {
		return "", 0, python.TypeError.New("queue: want a number of events")
	}
	size, err := protocol.CheckQueue(int(min(max(n, -1), protocol.MaxQueue+1)))
	if err != nil {
		return "", 0, valueError(err)
	}
	return p, size, nil
}

// valueError is what a caller gets for a value that is not taken.
func valueError(err error) error {
	if e, ok := errors.AsType[*python.Exception](err); ok {
		return e
	}
	return python.ValueError.New("%v", err)
}

// isReserved reports whether an id is one that nodes have in common.
func isReserved(id protocol.PublisherID) bool {
	return id == clusterPublisher || id == topicPublisher(binary.BigEndian.Uint64(id[8:]))
}
