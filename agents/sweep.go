package agents

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/naming"
)

// sweepLoop periodically adopts orphaned agents, and collects garbage.
func (t *leaseTerm) sweepLoop(ctx context.Context) error {
	orphans, rest := time.NewTicker(12*t.opts.TTL), time.NewTicker(t.opts.Sweep)
	defer orphans.Stop()
	defer rest.Stop()
	var last lowWaterMark
	for {
		var err error
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-orphans.C:
			err = t.findOrphans(ctx)
		case <-rest.C:
			last, err = t.sweep(ctx, last)
		}
		if err != nil && ctx.Err() == nil {
			t.opts.Logger.Warn("cannot scan the agents", slog.Any("error", err))
		}
	}
}

// lowWaterMark is the first event of each topic that any agent needs.
type lowWaterMark struct{ code, state uint64 }

func (n lowWaterMark) min(o lowWaterMark) lowWaterMark {
	return lowWaterMark{min(n.code, o.code), min(n.state, o.state)}
}

// sweep removes ended agents whose retention is over, and purges the events that no agent needs.
// An event is stored a moment before a record refers to it, so only events that the previous sweep
// also found unused are purged.
func (t *leaseTerm) sweep(ctx context.Context, before lowWaterMark) (now lowWaterMark, err error) {
	for topic, next := range map[string]*uint64{codeTopic: &now.code, stateTopic: &now.state} {
		status, err := t.topics.TopicStatus(ctx, topic)
		if err != nil {
			return before, err
		}
		*next = status.Last + 1
	}
	entries, err := t.names.List(ctx, naming.Query{All: []string{agentTag}})
	if err != nil {
		return before, err
	}
	for name, e := range entries {
		r, err := parseRecord(e.Tags)
		if err != nil {
			return before, err
		}
		if r.Status.isFinal() && time.Since(time.UnixMilli(r.Saved)) > t.opts.Keep {
			now, err := t.names.Lookup(ctx, name)
			if err == nil && slices.Equal(now.Tags, e.Tags) {
				_, err = t.forget(ctx, strings.TrimPrefix(name, prefix), now.Revision)
			}
			if err != nil && !errors.Is(err, naming.ErrUnknownName) && !errors.Is(err, naming.ErrConflict) {
				return before, err
			}
			continue
		}
		for _, n := range r.Code {
			now.code = min(now.code, n)
		}
		for _, n := range slices.Concat(r.Base, r.Patch) {
			now.state = min(now.state, n)
		}
	}
	unneeded := now.min(before)
	_, err = t.topics.Purge(ctx, codeTopic, unneeded.code)
	if err == nil {
		_, err = t.topics.Purge(ctx, stateTopic, unneeded.state)
	}
	return now, err
}

// refreshCode stores the module of an agent again if it is old, so that older events can be purged.
// It notes the new place in next, the record that is about to be committed.
func (t *leaseTerm) refreshCode(ctx context.Context, r *hostedAgent, next *record) {
	next.CodeStored = cmp.Or(r.CodeStored, r.Saved)
	if next.Status.isFinal() || !t.isOld(next.CodeStored) {
		return
	}
	next.CodeStored = next.Saved // Also after a failure, which would otherwise slow down each step.
	code, err := load(ctx, t.topics, codeTopic, r.Code)
	if err == nil {
		next.Code, err = t.storeCode(ctx, r.Module, code)
	}
	if err != nil {
		t.opts.Logger.Warn("the module of an agent is not stored anew", slog.String("agent", r.id), slog.Any("error", err))
		next.Code = r.Code
	}
}
