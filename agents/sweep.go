package agents

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/naming"
)

// sweepLoop now and then takes agents that nobody has taken, and removes what nobody needs any
// more.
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
			t.opts.Logger.Warn("the agents could not be looked through", slog.Any("error", err))
		}
	}
}

// lowWaterMark is the first event of each topic that an agent needs.
type lowWaterMark struct{ code, state uint64 }

func (n lowWaterMark) min(o lowWaterMark) lowWaterMark {
	return lowWaterMark{min(n.code, o.code), min(n.state, o.state)}
}

// sweep removes agents that have ended long ago, and purges the topics of what no agent needs.
// What is stored is needed a moment later: so only that goes which was not needed at the sweep
// before either.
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

// refresh stores the module and the state of a waiting agent anew.
func (t *leaseTerm) refresh(ctx context.Context, r *hostedAgent) error {
	next := r.record
	code, err := load(ctx, t.topics, codeTopic, r.Code)
	if err == nil {
		next.Code, err = t.storeCode(ctx, r.Module, code)
	}
	if err != nil {
		t.opts.Logger.Warn("the module of an agent is not stored anew", slog.String("agent", r.id), slog.Any("error", err))
		next.Code = r.Code
	}
	return t.commit(ctx, r, next, r.state)
}
