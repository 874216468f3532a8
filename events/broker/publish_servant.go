package broker

import (
	"context"
	"errors"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/client/leaderwrite"
)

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
	event, err := protocol.NewSubmission(s, args[1])
	if err != nil {
		return nil, python.TypeError.New("msg: %v", err)
	}
	events := make([]protocol.Submission, len(subjects))
	for i, topic := range subjects {
		event.Topic = topic
		events[i] = event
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
	if len(event.Payload) > most {
		return nil, python.ValueError.New("msg of %d bytes: want at most %d", len(event.Payload), most)
	}
	results, err := b.durable.appendAll(ctx, commands)
	if err != nil {
		return nil, err
	}
	for _, k := range results {
		if k.Unsure {
			return nil, python.TimeoutError.New("topic %s: no quorum: the event may have been published", quoted(k.Topic))
		}
		if err := k.Err(); err != nil {
			return nil, err
		}
	}
	return nil, b.publishParts(ctx, protocol.PublisherID{}, 0, others)
}

// setIDAndKey gives the events of a call the id and the key that the caller passed.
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

// publishParts routes events to the live subscribers.
func (b *Broker) publishParts(ctx context.Context, id protocol.PublisherID, first uint64, parts []part) error {
	for _, p := range parts {
		if err := b.router.publish(ctx, id, first+uint64(p.first), p.events); err != nil {
			return err
		}
	}
	return nil
}

// numberedEvents are the arguments of publish_events, whose publisher assigns the sequence numbers.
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

// splitDurable calls the function splitDurable, and gives each command an idempotency key, so that
// it is applied once.
func (n *numberedEvents) splitDurable(v *fsm.View, denied []protocol.AppendResult) (commands []fsm.Command, others []part) {
	commands, others = splitDurable(v, n.events, denied)
	for i := range commands {
		c := &commands[i]
		c.Session, c.Sequence, c.Floor = string(n.publisher[:]), n.first+c.Sequence, n.first
	}
	return commands, others
}

// callPublishEvents publishes a batch with sequence numbers. The events may come from unrelated
// callers in a program, so a denied topic does not fail the others. The reply is None if all
// succeeded, and otherwise has the outcome for each durable or denied topic.
func (b *Broker) callPublishEvents(ctx context.Context, args *expose.Decoder, result *expose.Encoder) error {
	n, err := parseNumbered(args)
	if err != nil {
		return err
	}
	if err := b.refuseIfCutOff(ctx); err != nil {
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
	results, err := b.durable.appendAll(ctx, commands)
	if err != nil {
		return err
	}
	results = append(results, denied...)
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

// callConfirmEvents repeats the durable part of a batch whose outcome is unknown, and returns the
// outcome for each topic. It ignores the events of other topics, which cannot be deduplicated
// across nodes.
func (b *Broker) callConfirmEvents(ctx context.Context, args *expose.Decoder, result *expose.Encoder) error {
	n, err := parseNumbered(args)
	if err != nil {
		return err
	}
	if !b.isRunning() {
		return errNotRunning()
	}
	view, err := b.cluster.View(ctx) // this node may not know a new topic yet
	if err != nil {
		return unavailable(err)
	}
	denied, err := b.auth.denied(ctx, n.events)
	if err != nil {
		return err
	}
	commands, _ := n.splitDurable(view, denied)
	results, err := b.durable.appendAll(ctx, commands)
	if err != nil {
		return err
	}
	results = append(results, denied...)
	if slices.ContainsFunc(results, func(k protocol.AppendResult) bool { return k.Unsure }) {
		return unavailable(errors.New("no quorum"))
	}
	result.Value(resultList(results))
	return nil
}
