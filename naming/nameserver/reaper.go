package nameserver

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

// maxReaped bounds the members that one command removes.
const maxReaped = 256

// Reaper removes dead members that cannot come back: those whose id is their URI.  A restarted
// server usually has another port, and so joins as a new member.
//
// It probes a member once more before it removes it.  If the connection is refused or the object is
// unknown, the member is removed.  If there is no answer, the network or this node may be at fault,
// so it is removed only if another member of the group is alive.  The last member of a group always
// stays, so that callers see an unreachable group and not an unknown name.
//
// The state machine keeps a member that has recovered in the meantime ([fsm.KindLeaveDead]).
type Reaper struct {
	Store  Store
	Leader Leadership        // only the leader proposes
	After  time.Duration     // how long a member must have been dead; zero or less keeps all
	Proxy  core.ProxyOptions // see [Prober].Proxy
	Logger *slog.Logger      // gets each member that left; nil discards

	probe func(ctx context.Context, uri python.URI) error // for tests
}

// Run works while the node is the leader, until ctx ends, and returns ctx's cause.
func (r *Reaper) Run(ctx context.Context) error {
	run := *r
	run.Logger = loggerOr(r.Logger)
	if run.probe == nil {
		run.probe = newProbeClient(r.Proxy).connect
	}
	if run.After <= 0 {
		<-ctx.Done()
	}
	interval := min(max(run.After/10, time.Second), time.Minute)
	deadline.Sleep(ctx, interval) // servers may be starting together with this node
	runOnLeader(ctx, run.Leader, interval, func(ctx context.Context) {
		if err := run.round(ctx); err != nil && ctx.Err() == nil {
			run.Logger.LogAttrs(ctx, slog.LevelWarn, "dead members stay for now", slog.Any("error", err))
		}
	}, func() {})
	return context.Cause(ctx)
}

// round checks all groups once.
func (r *Reaper) round(ctx context.Context) error {
	v, err := viewStore(ctx, r.Store)
	if err != nil {
		return err
	}
	var dead []expiredMember
	for g := range v.Groups("") {
		dead = append(dead, r.overdue(&g, time.Now())...)
		if len(dead) >= maxReaped {
			break // the others have their turn in the next round
		}
	}
	verdicts := r.confirm(ctx, dead[:min(len(dead), maxReaped)])
	if len(verdicts) == 0 || ctx.Err() != nil {
		return nil
	}
	result, err := applyToStore(ctx, r.Store, fsm.Command{
		Kind: fsm.KindLeaveDead, Verdicts: verdicts, Safe: true, Actor: "reaper", Reason: fmt.Sprintf("the member was dead for %v", r.After),
	})
	if err != nil {
		return err
	}
	if result.Count > 0 {
		names := make([]string, len(verdicts))
		for i, v := range verdicts {
			names[i] = v.Group + " " + v.Member
		}
		r.Logger.LogAttrs(ctx, slog.LevelInfo, "dead members left their groups", slog.Int("count", result.Count),
			slog.Duration("dead for", r.After), slog.String("among", summary(names)))
	}
	return nil
}

// expiredMember is a member that has been dead for longer than After.
type expiredMember struct {
	fsm.Verdict
	uri    python.URI
	others bool // another member of the group is alive
}

// overdue returns the expired members of a group, longest dead first.
func (r *Reaper) overdue(g *fsm.Group, now time.Time) []expiredMember {
	if len(g.Members) < 2 {
		return nil
	}
	dead := slices.DeleteFunc(slices.Clone(g.Members), func(m fsm.Member) bool {
		return !m.IsDead() || m.ID != m.URI || now.Sub(time.Unix(0, m.Since)) < r.After
	})
	slices.SortStableFunc(dead, func(a, b fsm.Member) int { return int(min(max(a.Since-b.Since, -1), 1)) })
	others := slices.ContainsFunc(g.Members, func(m fsm.Member) bool { return m.Health == fsm.Alive })
	var expired []expiredMember
	for _, m := range dead {
		if uri, err := python.ParseURI(m.URI); err == nil {
			expired = append(expired, expiredMember{fsm.Verdict{Group: g.Name, Member: m.ID, Joined: m.Joined, Health: fsm.Suspect}, uri, others})
		}
	}
	return expired
}

// confirm probes expired members, and returns those to remove, in order, as many as fit in one
// command.
func (r *Reaper) confirm(ctx context.Context, dead []expiredMember) []fsm.Verdict {
	leave := make([]bool, len(dead))
	inParallel(dead, func(i int, c expiredMember) {
		probing, cancel := context.WithTimeout(ctx, probeTimeout)
		defer cancel()
		switch classifyProbe(r.probe(probing, c.uri)) {
		case probeRefused, probeMissing:
			leave[i] = true
		case probeNoAnswer:
			leave[i] = c.others
		}
	})
	var verdicts []fsm.Verdict
	for i, c := range dead {
		if leave[i] {
			verdicts = append(verdicts, c.Verdict)
		}
	}
	return fitInCommand(verdicts)
}

// inParallel calls f for each item, for 16 at a time, and returns when all calls have returned.
func inParallel[T any](items []T, f func(i int, item T)) {
	slots := make(chan struct{}, 16)
	var calls sync.WaitGroup
	for i, item := range items {
		slots <- struct{}{}
		calls.Go(func() {
			defer func() { <-slots }()
			f(i, item)
		})
	}
	calls.Wait()
}

// fitInCommand returns the longest prefix of verdicts that fits in one command.
func fitInCommand(verdicts []fsm.Verdict) []fsm.Verdict {
	n, bytes := 0, 0
	for ; n < min(len(verdicts), maxReaped); n++ {
		bytes += len(verdicts[n].Group) + len(verdicts[n].Member) + 32
		if bytes > protocol.MaxCommandBytes {
			break
		}
	}
	return verdicts[:n]
}
