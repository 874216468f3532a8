package broker

import (
	"context"
	"encoding/binary"
	"fmt"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topic"
)

// BusID is the object id and the registered name of the message bus, [Broker.Bus].
const BusID = "Pyro.MessageBus"

const (
	// busKeep is the retention time of the bus's topics.
	busKeep = 24 * time.Hour
	// busPrefix begins the names of subscriptions of the bus. The URI of the subscriber follows.
	busPrefix = BusID + " "
	// busCreated is the time layout of a message's field "created".
	busCreated = "2006-01-02T15:04:05.000000"
)

// bus implements the message bus of Pyro5's examples (examples/messagebus), whose clients run
// against it unchanged. Its topics are durable topics, so all nodes have the same.
type bus struct{ *cursors }

// Bus returns the object to register under [BusID]. It serves the clients of the message bus in
// Pyro5's examples, on durable topics.
func (b *Broker) Bus() *expose.Servant {
	x := bus{b.cursors}
	topic, message, subscriber := expose.Param{Name: "topic"}, expose.Param{Name: "message"}, expose.Param{Name: "subscriber"}
	return &expose.Servant{Class: "MessageBus", Methods: []expose.Method{
		{Name: "add_topic", Params: []expose.Param{topic}, Contract: expose.Idempotent, Func: x.callAdd},
		{Name: "remove_topic", Params: []expose.Param{topic}, Contract: expose.Idempotent, Func: x.callRemove},
		{Name: "topics", Contract: expose.ReadOnly, Func: x.callTopics},
		{Name: "send", Params: []expose.Param{topic, message}, Func: x.callSend},
		{Name: "send_no_ack", Params: []expose.Param{topic, message}, Oneway: true, Func: x.callSend},
		{Name: "subscribe", Params: []expose.Param{topic, subscriber}, Contract: expose.Idempotent, Func: x.callSubscribe},
		{Name: "unsubscribe", Params: []expose.Param{topic, subscriber}, Contract: expose.Idempotent, Func: x.callUnsubscribe},
	}}
}

// topic checks the caller's permission, and returns a topic of the bus by a linearizable read. It
// rejects other durable topics, whose subscribers expect another format.
func (b bus) topic(ctx context.Context, action string, arg any) (name string, t fsm.Topic, err error) {
	if name, err = b.auth.topicFor(ctx, action, arg); err != nil {
		return "", t, err
	}
	if !b.isRunning() {
		return "", t, errNotRunning()
	}
	view, err := b.cluster.View(ctx)
	if err != nil {
		return "", t, unavailable(err)
	}
	t, _ = view.Topic(name)
	if t.Name != "" && t.Settings != BusID {
		return "", t, python.ValueError.New("topic %s is not on the bus", quoted(name))
	}
	return name, t, nil
}

// add returns the folded name of a topic, and creates the topic if necessary.
func (b bus) add(ctx context.Context, action string, arg any) (string, error) {
	name, t, err := b.topic(ctx, action, arg)
	if err != nil || t.Name != "" {
		return name, err
	}
	if err := b.auth.Check(ctx, registerAction, name); err != nil {
		return name, err
	}
	_, err = b.createIfMissing(ctx, name, fsm.Limits{Age: busKeep}, BusID)
	return name, err
}

func (b bus) callAdd(ctx context.Context, args []any) (any, error) {
	_, err := b.add(ctx, registerAction, args[0])
	return nil, err
}

func (b bus) callRemove(ctx context.Context, args []any) (any, error) {
	name, t, err := b.topic(ctx, removeAction, args[0])
	if err != nil || t.Name == "" {
		return nil, err
	}
	for range t.Cursors() {
		return nil, python.ValueError.New("topic still has pending messages and/or subscribers")
	}
	_, err = b.apply(ctx, fsm.Command{Kind: fsm.KindRemoveTopics, Names: []string{name}})
	return nil, err
}

func (b bus) callTopics(ctx context.Context, _ []any) (any, error) {
	seen, err := b.auth.visible(ctx)
	if err != nil {
		return nil, err
	}
	if !b.isRunning() {
		return nil, errNotRunning()
	}
	view, err := b.cluster.View(ctx)
	if err != nil {
		return nil, unavailable(err)
	}
	topics := python.Set{}
	for t := range view.Topics("") {
		if p, err := topic.Parse(t.Name); t.Settings == BusID && err == nil && seen(p) {
			topics = append(topics, t.Name)
		}
	}
	return topics, nil
}

func (b bus) callSend(ctx context.Context, args []any) (any, error) {
	name, err := b.auth.topicFor(ctx, publishAction, args[0])
	if err != nil {
		return nil, err
	}
	s, err := serializerOf(ctx)
	if err != nil {
		return nil, err
	}
	data, err := protocol.AppendData(nil, s, args[1])
	if err != nil {
		return nil, valueError(err)
	}
	_, err = b.appendOne(ctx, fsm.Command{Kind: fsm.KindAppend, Name: name, Events: []fsm.NewEvent{{Data: data}}})
	return nil, err
}

func (b bus) callSubscribe(ctx context.Context, args []any) (any, error) {
	sub, err := subscriberOf(args[1])
	if err != nil {
		return nil, err
	}
	name, err := b.add(ctx, subscribeAction, args[0])
	if err != nil {
		return nil, err
	}
	if info := core.CallInfoFrom(ctx); info != nil && sub.Serializer == "" {
		sub.Serializer = info.Serializer
	}
	return nil, b.ensure(ctx, cursorID{name, busPrefix + sub.URI}, deliverySettings{Callback: sub.URI, Serializer: sub.Serializer})
}

func (b bus) callUnsubscribe(ctx context.Context, args []any) (any, error) {
	name, err := b.auth.topicFor(ctx, subscribeAction, args[0])
	if err != nil {
		return nil, err
	}
	sub, err := subscriberOf(args[1])
	if err != nil {
		return nil, err
	}
	_, err = b.apply(ctx, removal(cursorID{name, busPrefix + sub.URI}))
	return nil, err
}

// isOfBus reports whether a subscription was made by the message bus.
func (id cursorID) isOfBus() bool { return strings.HasPrefix(id.name, busPrefix) }

// busMessage returns an event as subscribers of the bus receive it. Python decodes it as a Message.
func busMessage(topic uint64, e *fsm.Event) (any, error) {
	stored := storedEvent("", e)
	data, err := stored.Message()
	if err != nil {
		return nil, err
	}
	var id [16]byte
	binary.BigEndian.PutUint64(id[:], topic)
	binary.BigEndian.PutUint64(id[8:], e.Number)
	return map[string]any{
		"__class__": "Pyro5.utils.messagebus.message",
		"msgid":     fmt.Sprintf("%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:]),
		"created":   stored.Time.Format(busCreated),
		"data":      data,
	}, nil
}
