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

// callRetry ends attempts, and has their events redelivered after a delay. It needs no subscriber,
// so that it works at any node and across elections. An attempt that is over already stays so.
func (cs *cursors) callRetry(ctx context.Context, args []any) (any, error) {
	id, err := cs.idFor(ctx, args[0], args[1])
	if err != nil {
		return nil, err
	}
	holds, err := holdsOf(args[2])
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
	var last uint64
	failures := make([]fsm.Failure, len(holds))
	for i, hold := range holds {
		failures[i] = fsm.Failure{Number: hold.Offset, Attempts: hold.Attempt, Retry: true, Delay: delay}
		last = max(last, hold.Offset)
	}
	if err := cs.checkBounds(ctx, id.topic, last, false); err != nil {
		return nil, err
	}
	if err := cs.checkKeepsFailures(ctx); err != nil {
		return nil, err
	}
	return nil, cs.commitFailures(ctx, id, failures)
}

// checkKeepsFailures refuses a call while the cluster has nodes of earlier releases.
func (cs *cursors) checkKeepsFailures(ctx context.Context) error {
	if cs.cluster.LocalView().KeepsFailures() {
		return nil
	}
	view, err := cs.cluster.View(ctx) // this node may lag
	if err != nil {
		return unavailable(err)
	}
	if !view.KeepsFailures() {
		return errNeedsUpgrade()
	}
	return nil
}

func errNeedsUpgrade() error { return python.ValueError.New("%s", protocol.NeedsUpgrade) }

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
