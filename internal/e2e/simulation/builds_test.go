package simulation

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/builds"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/replica"
)

var buildNames = []string{"red", "green", "blue"}

// goObject is what the replicas of one object have in common.
type goObject struct {
	isDeployed atomic.Bool // more than one build has been started
	ranIn      sync.Map    // the build that has run a call, by the call's id
}

// checkRun fails the test if a call runs in two builds.  Only in primary mode may a call run again.
func (r *goReplica) checkRun(id string, opts replica.Options) {
	if first, _ := r.object.ranIn.LoadOrStore(id, opts.Version); first != opts.Version && !opts.Primary {
		r.w.t.Errorf("the call %s of %s has run in the builds %s and %s", id, r.name, first, opts.Version)
	}
}

// deployBuild restarts some replicas of an object with another build, one after the other, and the rest when it is healed.
// Deployments may overlap, so that three builds run.
func deployBuild(t target) (finish func()) {
	chosen, build := pick(t.dice, t.replicas...), pick(t.dice, buildNames...)
	if !chosen.object.isDeployed.Swap(true) {
		t.background(chosen.runPreviousBuilds)
	}
	all := slices.DeleteFunc(slices.Clone(t.replicas), func(r *goReplica) bool { return r.object != chosen.object })
	replace := func(replicas []*goReplica) {
		for _, r := range replicas {
			restart := r.stop(!t.dice.oneIn(6))
			r.mu.Lock()
			r.opts.Version = build
			r.mu.Unlock()
			restart()
			time.Sleep(t.dice.between(10*time.Millisecond, 2*time.Second))
		}
	}
	first := t.dice.IntN(len(all) + 1)
	replace(all[:first])
	return func() { replace(all[first:]) }
}

// runPreviousBuilds follows the status's advice: while the replicas are blocked, it runs the build that has crashed.
func (r *goReplica) runPreviousBuilds(ctx context.Context) {
	r.mu.Lock()
	previous := &goReplica{w: r.w, name: r.name, object: r.object, opts: r.opts, holds: 1}
	r.mu.Unlock()
	previous.ip = fmt.Sprint("127.0.4.", 100+slices.Index(r.w.replicas, r))
	defer func() { previous.stop(false) }()
	for deadline.Sleep(ctx, time.Second) {
		members, err := r.w.admin.Members(ctx, r.name)
		tail, isBlocked := blockingTail(members)
		switch isRunning := previous.end != nil; {
		case err != nil:
		case isRunning && (!isBlocked || tail.Build != previous.opts.Version):
			previous.stop(true)
		case isBlocked && !isRunning:
			previous.opts.Version = tail.Build
			previous.startLocked()
		}
	}
}

func blockingTail(members []naming.MemberHealth) (builds.Tail, bool) {
	for _, m := range members {
		if tail, ok := builds.ParseStanding(m.Reason).Tail(); ok {
			return tail, true
		}
	}
	return builds.Tail{}, false
}
