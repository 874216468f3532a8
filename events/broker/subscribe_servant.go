package broker

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topic"
)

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
		sub.Serializer = info.Serializer // the caller's program is known to support this serializer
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
		sub.Owner = old.Owner // prefer the present owner
		all := slices.Concat(old.Patterns, sub.Patterns)
		slices.Sort(all)
		if distinct := len(slices.Compact(all)); distinct > maxPatterns {
			return nil, python.ValueError.New("subscriber %s has %d patterns: want at most %d", sub.URI, distinct, maxPatterns)
		}
	}
	sub.Owner = b.callbacks.ownerFor(sub.Owner)
	return nil, b.change(ctx, fsm.Command{Kind: fsm.KindSubscribe, Subscriber: sub})
}

// change commits a change of the callback subscribers, and waits until every reachable node has
// loaded it.
func (b *Broker) change(ctx context.Context, c fsm.Command) error {
	c.Actor = b.auth.Who(ctx)
	ctx, cancel := context.WithTimeout(ctx, applyTimeout)
	defer cancel()
	if _, err := b.cluster.Apply(ctx, c); err != nil {
		return python.ConnectionClosedError.New("event server: %v", err) // this exception makes clients fail over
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
	var patterns []string
	for _, text := range texts {
		known, err := b.unsubscribable(ctx, text)
		if err != nil {
			return nil, err
		}
		patterns = append(patterns, known...)
	}
	if !b.isRunning() {
		return nil, errNotRunning()
	}
	if len(patterns) == 0 {
		return nil, nil // nobody can have subscribed to them
	}
	return nil, b.change(ctx, fsm.Command{Kind: fsm.KindUnsubscribe, Name: sub.URI, Names: patterns})
}

// unsubscribable returns the patterns that a text can mean, because Pyro3's unsubscribe takes both
// topics and expressions. It omits a meaning that the ACL denies, and fails only if none is left.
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
	if err := b.refuseIfCutOff(ctx); err != nil {
		return nil, err
	}
	return b.streams.open(ctx, patterns, policy, queue)
}

// callReadStream passes large batches to the encoder without copying them for each stream.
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
	if err := b.refuseIfCutOff(ctx); err != nil {
		return err
	}
	seconds = min(max(seconds, 0), maxReadWait.Seconds())
	batch, err := b.streams.read(ctx, id, time.Duration(seconds*float64(time.Second)))
	if err != nil {
		return err
	}
	result.Bytes(batch)
	return nil
}

// callCloseStream does nothing for an unknown stream, so clients also use it to ask whether a node is
// cut off.
func (b *Broker) callCloseStream(ctx context.Context, args []any) (any, error) {
	id, ok := args[0].(string)
	if !ok {
		return nil, python.TypeError.New("want the stream's id")
	}
	if err := b.refuseIfCutOff(ctx); err != nil {
		return nil, err
	}
	b.streams.close(id)
	return nil, nil
}
