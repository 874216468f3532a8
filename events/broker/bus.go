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
	"github.com/pyro-cluster/pyro-cluster/events/topic"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// BusID is the id and the name of the message bus.
const BusID = "Pyro.MessageBus"

const (
	// busKeep is how long messages of the bus wait for their subscribers.
	busKeep = 24 * time.Hour
	// busPrefix begins the names of subscriptions of the bus. The URI of the subscriber follows.
	busPrefix = BusID + " "
	// busCreated is how messages of the bus tell when they were sent.
	busCreated = "2006-01-02T15:04:05.000000"
)

// bus has the calls of the message bus among Pyro5's examples (examples/messagebus), whose programs
// run with it as they are. Its topics are durable topics, so they are the same at all nodes.
type bus struct{ *cursors }

// Bus returns the object to register under [BusID].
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

// topic returns a topic of the bus as the cluster has it, if the caller may do that to it. Other
// durable topics are not on the bus: their subscribers expect something else.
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

// add returns the name of a topic, which it makes if there is none.
func (b bus) add(ctx context.Context, action string, arg any) (string, error) {
	name, t, err := b.topic(ctx, action, arg)
	if err != nil || t.Name != "" {
		return name, err
	}
	if err := b.auth.Check(ctx, registerAction, name); err != nil {
		return name, err
	}
	return name, b.create(ctx, name, fsm.Limits{Age: busKeep}, BusID)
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
	if !b.isRunning() {
		return nil, errNotRunning()
	}
	view, err := b.cluster.View(ctx)
	if err != nil {
		return nil, unavailable(err)
	}
	seen, err := b.auth.visible(ctx)
	if err != nil {
		return nil, err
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
	_, err = b.apply(ctx, fsm.Command{Kind: fsm.KindAppend, Name: name, Events: []fsm.NewEvent{{Data: data}}})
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
	return nil, b.ensure(ctx, cursorID{name, busPrefix + sub.URI}, deliverySettings{Delivery: fsm.Delivery{Callback: sub.URI, Serializer: sub.Serializer}})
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

// busMessage returns an event as subscribers of the bus get it, which Python programs read as a
// Message.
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
