package fault

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// undoTimeout bounds how long undoing may take after the run has been aborted.
const undoTimeout = 15 * time.Second

var errUndoTimeout = fmt.Errorf("not done %v after the end of the run", undoTimeout)

// Run injects the faults, with time zero being now.  It returns when all have been injected and
// healed, or ctx has ended, or a fault could not be injected or healed: a run whose fault did not
// happen proves nothing.  Before it returns it heals every active fault that can be healed, within
// 15 s if ctx has ended (or within the injector's own timeout).  A fault without a duration stays
// active until then.
//
// The error is nil if every fault that came due succeeded, even if ctx ended before the rest.
// Otherwise it describes the first failure, with the fault, the target and the reason.  A fault
// that ctx interrupts before it is in effect counts as a failure.
//
// Each fault lasts for its duration from when it is in effect on all its targets.  Faults of the
// same instant are injected sequentially, in the order of specs; otherwise none waits for another.
// on receives every event, one at a time, and a fault's injection before its healing.  The same
// seed chooses the same targets from the same candidates.
//
// Each round of a [Random] fault becomes a one-time fault, which is what the injector and the
// events see.  A round is skipped if the previous one has not been healed yet.
//
// Rollouts and rollbacks run one at a time, so one that comes due during another begins late.  No
// other fault waits for them.
func Run(ctx context.Context, specs []Spec, length time.Duration, seed uint64, in Injector, on func(Event)) error {
	return RunDuring(ctx, ctx, specs, length, seed, in, on)
}

// RunDuring is like [Run], but tells the regular end of the load from an abort, which is the end of
// ctx.  Once load has ended, no fault begins and the active ones are healed.  A fault of processes
// that has begun is completed, for as long as the injector needs.  If Resolve returns the cause of
// load, the fault has not begun, and has no event.
func RunDuring(ctx, load context.Context, specs []Spec, length time.Duration, seed uint64, in Injector, on func(Event)) error {
	rounds, err := plan(specs, length)
	if err != nil {
		return err
	}
	running, end := context.WithCancelCause(ctx)
	defer end(nil)
	undoing, giveUp := context.WithCancelCause(context.WithoutCancel(ctx))
	defer giveUp(nil)
	loaded, endLoad := context.WithCancelCause(running)
	defer endLoad(nil)
	stop := context.AfterFunc(load, func() { endLoad(context.Cause(load)) })
	defer stop()
	r := &runner{
		in: in, on: on, seed: seed, start: time.Now(), end: end, busy: make([]atomic.Bool, len(specs)),
		load: load, loaded: loaded, running: running, undoing: undoing,
	}
	var rolling, others []round
	for _, f := range rounds {
		if f.spec.Kind.IsRolling() {
			rolling = append(rolling, f)
		} else {
			others = append(others, f)
		}
	}
	r.active.Go(func() { r.follow(others) })
	r.active.Go(func() { r.followInTurn(rolling) })
	done := make(chan struct{})
	go func() {
		r.active.Wait()
		close(done)
	}()
	select {
	case <-done:
	case <-running.Done():
		late := time.AfterFunc(undoTimeout, func() { giveUp(errUndoTimeout) })
		defer late.Stop()
		<-done
	}
	return r.err
}

// runner is the state of a running schedule.
type runner struct {
	in     Injector
	seed   uint64
	start  time.Time
	end    context.CancelCauseFunc // cancels running
	active sync.WaitGroup          // goroutines that schedule, inject and heal faults
	busy   []atomic.Bool           // busy[i] is true while a round of the Random spec i is in flight

	load    context.Context // the caller's, which ends a moment before loaded
	loaded  context.Context // ends with the load, or with running
	running context.Context // ends when the run is aborted, or a fault has failed
	undoing context.Context // ends undoTimeout after running

	mu  sync.Mutex // held while on is called, so that it gets one event at a time
	on  func(Event)
	err error // the first failure
}

// follow begins faults when they are due.
func (r *runner) follow(rounds []round) {
	for len(rounds) > 0 {
		n := 1 // how many are due at the same instant
		for n < len(rounds) && rounds[n].at == rounds[0].at {
			n++
		}
		if !r.awaitDue(rounds[0]) {
			return
		}
		due := rounds[:n]
		r.active.Go(func() { r.apply(due) })
		rounds = rounds[n:]
	}
}

// followInTurn begins each fault when it is due and the previous one has been applied.
func (r *runner) followInTurn(rounds []round) {
	for _, f := range rounds {
		if !r.awaitDue(f) {
			return
		}
		r.apply([]round{f})
	}
}

// awaitDue sleeps until a fault is due, and reports whether the load is still running.
func (r *runner) awaitDue(f round) bool {
	return deadline.Sleep(r.loaded, time.Until(r.start.Add(f.at)))
}

// apply injects faults that are due at the same time, one after the other.
func (r *runner) apply(due []round) {
	for _, f := range due {
		if r.loaded.Err() != nil {
			return
		}
		if f.spec.Kind == Random {
			r.applyRandom(f)
			continue
		}
		l := r.inject(f, r.rng(f))
		if len(l.undos) > 0 {
			r.active.Go(func() { r.outlast(l) })
		}
	}
}

// life is a fault in effect.
type life struct {
	round
	targets []string
	undos   []func(context.Context) error // one for each target
}

// inject applies a fault to all its targets.
func (r *runner) inject(f round, rng *rand.Rand) life {
	ctx := r.running
	if f.spec.Kind.OnLink() {
		ctx = r.loaded // a network fault may wait for a message, and none comes after the load
	}
	forAll, verb := each, "inject into"
	if f.spec.Kind.IsRolling() {
		forAll, verb = inTurn, "replace"
	}
	start := time.Now()
	l := life{round: f}
	targets, err := r.in.Resolve(ctx, f.spec, rng)
	hasLoadEnded := r.load.Err() != nil && r.running.Err() == nil
	if hasLoadEnded && errors.Is(err, context.Cause(r.load)) {
		return l
	}
	if err == nil && len(targets) == 0 {
		err = errors.New("there is no " + f.spec.Target)
	}
	if err != nil {
		r.tell(Event{Spec: f.spec, Round: f.n, Took: time.Since(start), Err: fmt.Errorf("fault %s: find the target: %w", f.spec, err)})
		return l
	}
	undos := make([]func(context.Context) error, len(targets))
	err = forAll(targets, func(i int, target string) (err error) {
		if undos[i], err = r.in.Inject(ctx, f.spec, target); err != nil {
			return fmt.Errorf("fault %s: %s %s: %w", f.spec, verb, target, err)
		}
		return nil
	})
	for i, undo := range undos {
		if undo != nil {
			l.targets, l.undos = append(l.targets, targets[i]), append(l.undos, undo)
		}
	}
	r.tell(Event{Spec: f.spec, Round: f.n, Targets: targets, Took: time.Since(start), Err: err})
	return l
}

// rng returns the random source of a round.  Each round has its own, so that the choices do not
// depend on the order in which concurrent faults draw.
func (r *runner) rng(f round) *rand.Rand {
	return rand.New(rand.NewPCG(r.seed, uint64(f.index)<<32|uint64(f.n)))
}

// outlast waits until a fault is over, and undoes it.
func (r *runner) outlast(l life) {
	if l.spec.Duration > 0 {
		deadline.Sleep(r.loaded, l.spec.Duration)
	} else {
		<-r.loaded.Done()
	}
	start := time.Now()
	err := each(l.targets, func(i int, target string) error {
		err := l.undos[i](r.undoing)
		if cause := context.Cause(r.undoing); err != nil && cause != nil {
			err = fmt.Errorf("%w: %w", cause, err)
		}
		if err != nil {
			return fmt.Errorf("fault %s: heal %s: %w", l.spec, target, err)
		}
		return nil
	})
	r.tell(Event{Spec: l.spec, Round: l.n, Targets: l.targets, Healed: true, Took: time.Since(start), Err: err})
}

// each calls f for all targets concurrently, and returns the first error in the order of targets.
func each(targets []string, f func(i int, target string) error) error {
	errs := make([]error, len(targets))
	var wg sync.WaitGroup
	for i, target := range targets {
		wg.Go(func() { errs[i] = f(i, target) })
	}
	wg.Wait()
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// inTurn calls f for one target after the other, up to the first error.
func inTurn(targets []string, f func(i int, target string) error) error {
	for i, target := range targets {
		if err := f(i, target); err != nil {
			return err
		}
	}
	return nil
}

// tell reports an event to r.on.  An event with an error ends the run.
func (r *runner) tell(e Event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.on(e)
	if e.Err != nil && r.err == nil {
		r.err = e.Err
		r.end(e.Err)
	}
}
