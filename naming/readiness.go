package naming

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/builds"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/internal/client/guard"
)

const (
	healthInterval = time.Second
	healthTimeout  = 5 * time.Second
	maxProblem     = 200 // characters of a failed check's error that are reported
)

// readiness runs [ServeOptions].Health, and reports the results to the nodes.  The members are also
// unready while their guard has a problem, and while they are replicas that do not serve.
type readiness struct {
	health func(context.Context) error // may be nil
	guard  *guard.Guard                // may be nil
	// standing is that of a replica, or nil.
	standing func() builds.Standing
	ns       *Client
	uris     map[string]python.URI // member URIs, keyed by group
	logger   *slog.Logger

	running    chan string // gets the problem of the check in progress; nil if there is none
	isFailing  bool        // the last check failed
	unreported bool        // the last report failed

	// Joins use these too.
	problem         atomic.Value // a string: why the members are unready; empty if they are ready
	joins           sync.Map     // for each group a func(context.Context) error, which repeats the member's last join
	isListedUnready atomic.Bool  // the nodes may have a problem on record
}

// newReadiness makes the first check, whose result the join carries.  It returns nil if the members are always ready.
func newReadiness(ctx context.Context, ns *Client, guarded *guard.Guard, uris map[string]python.URI, opts *ServeOptions) *readiness {
	standing := builds.StandingFrom(ctx)
	if opts.Health == nil && guarded == nil && standing == nil {
		return nil
	}
	r := &readiness{health: opts.Health, guard: guarded, standing: standing, ns: ns, uris: uris, logger: opts.logger()}
	r.check(ctx)
	return r
}

// currentProblem returns why the members are unready, or "".  r may be nil.
func (r *readiness) currentProblem() (problem string) {
	if r != nil {
		problem, _ = r.problem.Load().(string)
	}
	return problem
}

// start reports the last check, and keeps checking and reporting until stop is called.  Every result
// is reported, because nodes with an older log format list a member as ready when it joins.
func (r *readiness) start(ctx context.Context) (stop func()) {
	r.report(ctx)
	ctx, cancel := context.WithCancel(ctx)
	var loop sync.WaitGroup
	loop.Go(func() {
		for deadline.Sleep(ctx, healthInterval) {
			r.check(ctx)
			r.report(ctx)
		}
	})
	return func() {
		cancel()
		loop.Wait()
	}
}

// check sets r.problem.  While a check hangs, it starts no other.
func (r *readiness) check(ctx context.Context) {
	if r.running == nil {
		r.running = make(chan string, 1)
		go r.run(ctx, r.running)
	}
	var problem string
	select {
	case problem = <-r.running:
		r.running = nil
	case <-time.After(healthTimeout):
		problem = errHealthTimeout.Error()
	case <-ctx.Done():
	}
	switch {
	case ctx.Err() != nil:
		return
	case problem != "" && !r.isFailing:
		r.logger.Warn("the health check fails", slog.String("error", problem))
	case problem == "" && r.isFailing:
		r.logger.Info("the health check passes again")
	}
	r.isFailing = problem != ""
	if problem == "" && r.standing != nil {
		problem = clipProblem(r.standing().String())
	}
	r.problem.Store(problem)
}

var errHealthTimeout = fmt.Errorf("the health check takes more than %v", healthTimeout)

// run makes one check.  A success that comes too late is a failure, or a slow member would flap.
func (r *readiness) run(ctx context.Context, result chan<- string) {
	ctx, cancel := context.WithTimeoutCause(ctx, healthTimeout, errHealthTimeout)
	defer cancel()
	problem := "the health check has called runtime.Goexit"
	defer func() {
		if p := recover(); p != nil {
			problem = fmt.Sprint("panic: ", p)
		}
		result <- clipProblem(problem)
	}()
	var err error
	if r.guard != nil {
		err = r.guard.Problem()
	}
	if err == nil && r.health != nil {
		err = r.health(ctx)
	}
	if err == nil {
		err = context.Cause(ctx)
	}
	problem = ""
	if err != nil {
		problem = cmp.Or(err.Error(), "the health check fails")
	}
}

func clipProblem(problem string) string {
	text := []rune(problem) // the conversion also replaces invalid UTF-8
	return string(text[:min(len(text), maxProblem)])
}

// report sends r.problem for each member, and warns when that begins to fail.
func (r *readiness) report(ctx context.Context) {
	problem, wasListedUnready := r.currentProblem(), r.isListedUnready.Swap(false)
	if r.health == nil && problem == "" && !wasListedUnready {
		return
	}
	var failed error
	for group, uri := range r.uris {
		if err := r.reportMember(ctx, group, uri, problem); err != nil {
			failed = err
		}
	}
	if failed != nil && !r.unreported && ctx.Err() == nil {
		r.logger.Warn("the health check has no effect: its result cannot be reported", slog.Any("error", failed))
	}
	r.unreported = failed != nil
	if problem != "" || r.unreported {
		r.isListedUnready.Store(true)
	}
}

// reportMember sends the problem of one member.  The nodes record only whether there is one.  Other replicas and the
// status depend on the text of a standing, so a member joins again if the nodes have another.
func (r *readiness) reportMember(ctx context.Context, group string, uri python.URI, problem string) error {
	var listed *struct {
		Reason string `pyro:"reason"`
	}
	err := r.ns.callPeriodic(ctx, "report", &listed, group, uri.String(), map[string]any{"unready": problem})
	if err != nil || listed == nil {
		return err
	}
	recorded, isUnready := strings.CutPrefix(listed.Reason, fsm.UnreadyPrefix)
	isStale := isUnready && !strings.HasPrefix(problem, recorded) // The nodes may have shortened it.
	concernsStanding := builds.ParseStanding(recorded) != builds.ParseStanding(problem)
	if join, ok := r.joins.Load(group); ok && isStale && concernsStanding {
		if err := join.(func(context.Context) error)(ctx); err != nil {
			return err
		}
		// Nodes of 0.10 have now listed the member as alive.
		return r.ns.callPeriodic(ctx, "report", nil, group, uri.String(), map[string]any{"unready": problem})
	}
	return nil
}
