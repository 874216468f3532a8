package loadtest

import (
	"context"
	"fmt"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/ledger"
)

const (
	restSamples        = 3                      // calls that measure the unloaded latency
	restSlack          = 50 * time.Millisecond  // a call is prompt within twice the unloaded latency, plus this
	restPause          = 100 * time.Millisecond // minimum pause after a slow or failed call
	minRecoveryTimeout = 5 * time.Minute        // minimum timeout for the recovery
)

// rest is the cooldown between trials, in which the target works off the calls that the previous
// trial abandoned.
type rest struct {
	recoveryTimeout time.Duration
	waiting         func()                 // called if the target is still busy
	unloaded        map[Work]time.Duration // latency before the first trial
	members         int                    // number of members before the first trial
}

func newRest(cfg *Config, progress Progress) *rest {
	recoveryTimeout := max(minRecoveryTimeout, 10*(cfg.Warmup+cfg.Length()))
	return &rest{recoveryTimeout: recoveryTimeout, unloaded: map[Work]time.Duration{}, waiting: func() {
		progress.Stage(fmt.Sprintf("  waiting for the target to recover from the previous trial, for up to %v", recoveryTimeout))
	}}
}

// newFinalRest is for the checks after a single run.  They must not wait long, since a fault may have left
// the target down for good.
func newFinalRest(cfg *Config, progress Progress) *rest {
	recoveryTimeout := max(startTimeout, 3*cfg.Timeout)
	return &rest{recoveryTimeout: recoveryTimeout, unloaded: map[Work]time.Duration{}, waiting: func() {
		progress.Stage(fmt.Sprintf("waiting for the target to recover from the load, for up to %v", recoveryTimeout))
	}}
}

// learn measures the unloaded latency of a workload, unless it is known.
func (r *rest) learn(ctx context.Context, timeout time.Duration, w Work, members int, call func(context.Context, ledger.ID) error) error {
	// Each trial has its own topic, and removes the names that it registers.
	if _, known := r.unloaded[w]; known || w.Kind == workPublish || w.Kind == workRegister {
		return nil
	}
	r.members = members
	for range restSamples {
		var took time.Duration
		if err := preflight(ctx, timeout, func(ctx context.Context, id ledger.ID) error {
			start := time.Now()
			defer func() { took = time.Since(start) }()
			return call(ctx, id)
		}); err != nil {
			return err
		}
		r.unloaded[w] = max(r.unloaded[w], took)
	}
	return nil
}

// await returns when the target answers promptly again.  That takes two to four prompt calls,
// depending on the number of members, with no slow call between them.  It returns at once if the
// workload's unloaded latency is unknown.
func (r *rest) await(ctx context.Context, w Work, call func(context.Context, ledger.ID) error) error {
	unloaded, known := r.unloaded[w]
	if !known {
		return nil
	}
	deadline := time.Now().Add(r.recoveryTimeout)
	told := false
	for prompt := 0; prompt <= min(r.members, restSamples); {
		start := time.Now()
		err := call(ctx, ledger.ID{})
		took := time.Since(start)
		slow := took > 2*unloaded+restSlack
		switch {
		case err == nil && !slow:
			prompt++
			continue
		case hopeless(err):
			return err
		case slow || outcomeOf(err) != core.CallException: // some methods raise now and then, at any load
			prompt = 0
		}
		if time.Now().After(deadline) {
			if err == nil {
				err = fmt.Errorf("a call took %v, and %v without load", took.Round(time.Millisecond), unloaded.Round(time.Millisecond))
			}
			return fmt.Errorf("the target did not recover from the load within %v: %w; "+
				"if it gets slower as its data grows, let --spawn start it afresh, or reset its data in @load.around", r.recoveryTimeout, err)
		}
		if !told {
			r.waiting()
			told = true
		}
		select {
		case <-time.After(max(restPause, 4*unloaded)): // without a pause, the probes would sustain the backlog
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// A probe makes one call of a workload outside of the load.
type probe = func(context.Context, ledger.ID) error

// planFinalRest decides how the target comes to rest after the load.
func (r *run) planFinalRest(hasWorkAfterLoad bool) {
	r.finalRest = r.rest
	if r.finalRest == nil && hasWorkAfterLoad {
		r.finalRest = newFinalRest(r.cfg, r.progress)
	}
}

// awaitFinalRest waits until each workload is answered promptly.  Until then, a server may still work on
// calls whose callers have given up.
func (r *run) awaitFinalRest(ctx context.Context, probeOf func(Work) probe) error {
	for _, w := range r.cfg.works {
		err := r.finalRest.await(ctx, w, probeOf(w))
		if err == nil {
			continue
		}
		isBetweenTrials := r.rest != nil
		if isBetweenTrials || ctx.Err() != nil {
			return err
		}
		r.problem(false, "the run was finished although %s was still slow or failed: %v", w, err)
		break
	}
	return nil
}
