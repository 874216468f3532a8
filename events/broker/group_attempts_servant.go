package broker

import (
	"context"
	"errors"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// callExtend restarts the acknowledgement timeout of events that a subscriber's program works on.
// It returns the ranges of those that the subscriber still holds, or None if the subscriber must
// open its subscription again.
func (cs *cursors) callExtend(ctx context.Context, args []any) (any, error) {
	key, _ := args[0].(string)
	holds, err := holdsOf(args[1])
	if err != nil {
		return nil, err
	}
	m := cs.member(key)
	if m == nil {
		return nil, nil
	}
	m.beginRequest()
	defer m.endRequest()
	if err := cs.auth.renew(ctx, m.grant); err != nil {
		return nil, err
	}
	retained, err := m.extend(ctx, holds)
	if errors.Is(err, errNotLeader) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return protocol.AppendRanges(nil, retained), nil
}

// outcome is what a worker reports about attempts that have failed.
type outcome struct {
	id      cursorID
	created uint64 // [fsm.Cursor].Created, or 0 if the worker has passed no token
	holds   []protocol.Hold
	cause   string
	class   string // exception class of the error, or empty
}

// isPostponement reports whether the worker has asked for a retry without an error.  A call without the
// optional token has no argument for an error either, so it counts as a failure.
func (o *outcome) isPostponement() bool { return o.created != 0 && o.cause == "" && o.class == "" }

// outcomeOf checks the arguments that retry_events and reject_events share.
func (cs *cursors) outcomeOf(ctx context.Context, topic, name, holds, cause, token, class any) (o outcome, err error) {
	if o.id, err = cs.idFor(ctx, topic, name); err != nil {
		return o, err
	}
	if o.holds, err = holdsOf(holds); err != nil {
		return o, err
	}
	var ok bool
	if o.cause, ok = cause.(string); !ok {
		return o, python.TypeError.New("error: want a string")
	}
	if o.class, ok = class.(string); !ok {
		return o, python.TypeError.New("error_class: want a string")
	}
	if o.created, err = cs.checkToken(ctx, o.id, token); err != nil {
		return o, err
	}
	var last uint64
	for _, hold := range o.holds {
		last = max(last, hold.Offset)
	}
	return o, cs.checkBounds(ctx, o.id.topic, last, false)
}

// subscriptionIn returns the subscription that the outcome is for, and its topic.
func (o *outcome) subscriptionIn(v *fsm.View) (fsm.Topic, fsm.Cursor, error) {
	t, x, err := subscriptionIn(v, o.id)
	if err == nil && o.created != 0 && o.created != x.Created {
		err = protocol.Refusal(o.id.topic, fsm.Result{Code: fsm.OtherCursor})
	}
	return t, x, err
}

// callRetry ends attempts, and has their events redelivered after a delay. It needs no subscriber,
// so that it works at any node and across elections. It does not affect an attempt that has already
// ended.
func (cs *cursors) callRetry(ctx context.Context, args []any) (any, error) {
	o, err := cs.outcomeOf(ctx, args[0], args[1], args[2], args[4], args[5], args[6])
	if err != nil {
		return nil, err
	}
	delay, err := secondsOf("delay", args[3])
	if err != nil {
		return nil, err
	}
	if delay > protocol.MaxRetryDelay {
		return nil, python.ValueError.New("delay: got %v, want at most %v", delay, protocol.MaxRetryDelay)
	}
	var failures []fsm.Failure
	for _, hold := range cs.buryExhausted(ctx, &o) {
		failures = append(failures, fsm.Failure{Number: hold.Offset, Attempts: hold.Attempt, Retry: true, Delay: delay})
	}
	if err := cs.commitFailures(ctx, o.id, o.created, failures); err != nil {
		return nil, err
	}
	if !o.isPostponement() {
		cs.countFailed(o.id, o.class, o.holds...)
	}
	return nil, nil
}

// holdsOf parses an argument with the events that a program works on.
func holdsOf(arg any) ([]protocol.Hold, error) {
	encoded, ok := arg.([]byte)
	if !ok {
		return nil, python.TypeError.New("events: want the bytes of holds")
	}
	holds, err := protocol.ParseHolds(encoded)
	if err != nil {
		return nil, valueError(err)
	}
	return holds, nil
}
