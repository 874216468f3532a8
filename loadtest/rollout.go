package loadtest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/fault"
)

// deployer adds rollouts and rollbacks to the faults of spawned processes.  It makes a replacement
// and any other fault of the same process take turns, since both would stop and start it.
type deployer struct {
	testbedInjector
	// onReplace is called before a process is stopped.  The function that it returns is called when
	// the new process is ready.
	onReplace func(s fault.Spec, name string) (onReady func())

	turns     sync.Mutex      // protects what follows
	replacing string          // the process that is being replaced, if any
	claims    map[string]int  // the number of faults that have chosen a process and are not in effect yet
	abandoned map[string]bool // the processes that a fault keeps down for good
}

func newDeployer(w testbedInjector, onReplace func(fault.Spec, string) func()) *deployer {
	return &deployer{testbedInjector: w, onReplace: onReplace, claims: map[string]int{}, abandoned: map[string]bool{}}
}

// Resolve implements [fault.Injector].
func (d *deployer) Resolve(ctx context.Context, s fault.Spec, rng *rand.Rand) ([]string, error) {
	if s.Kind.IsRolling() {
		names := slices.DeleteFunc(d.cfg.processesOf(s.Target), d.isAbandoned)
		return someOf(names, "earlier faults have left no process of "+s.Target)
	}
	names, err := d.testbedInjector.Resolve(ctx, s, rng)
	if err != nil || s.Kind.OnLink() {
		return names, err
	}
	d.claim(+1, names...)
	if !d.isReplacing(names) {
		return names, nil
	}
	defer d.claim(-1, names...)
	for d.isReplacing(names) {
		if !deadline.Sleep(ctx, statusPoll) {
			return nil, context.Cause(ctx)
		}
	}
	// Another process may be the primary or the leader by now.
	return d.Resolve(ctx, s, rng)
}

// Inject implements [fault.Injector].
func (d *deployer) Inject(ctx context.Context, s fault.Spec, name string) (func(context.Context) error, error) {
	if s.Kind.IsRolling() {
		return nil, d.replaceInTurn(ctx, s, name)
	}
	if !s.Kind.OnLink() {
		defer d.claim(-1, name)
	}
	if isPermanent(s) {
		d.abandon(name)
	}
	return d.testbedInjector.Inject(ctx, s, name)
}

// forgo implements injector.
func (d *deployer) forgo(s fault.Spec, names []string) {
	if !s.Kind.IsRolling() && !s.Kind.OnLink() {
		d.claim(-1, names...)
	}
}

// replaceInTurn replaces a process as soon as no other fault keeps it down or paused.
func (d *deployer) replaceInTurn(ctx context.Context, s fault.Spec, name string) error {
	for !d.takeTurn(name) {
		if d.isAbandoned(name) {
			return nil
		}
		if !deadline.Sleep(ctx, statusPoll) {
			return context.Cause(ctx)
		}
	}
	defer d.endTurn()
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	onReady := d.onReplace(s, name)
	if err := d.replace(ctx, s.Kind, name); err != nil {
		return err
	}
	onReady()
	return nil
}

func (d *deployer) takeTurn(name string) bool {
	d.turns.Lock()
	defer d.turns.Unlock()
	isFree := d.claims[name] == 0 && len(d.running([]string{name})) == 1
	if isFree {
		d.replacing = name
	}
	return isFree
}

func (d *deployer) endTurn() {
	d.turns.Lock()
	defer d.turns.Unlock()
	d.replacing = ""
}

func (d *deployer) isReplacing(names []string) bool {
	d.turns.Lock()
	defer d.turns.Unlock()
	return slices.Contains(names, d.replacing)
}

func (d *deployer) claim(change int, names ...string) {
	d.turns.Lock()
	defer d.turns.Unlock()
	for _, name := range names {
		d.claims[name] += change
	}
}

func (d *deployer) abandon(name string) {
	d.turns.Lock()
	defer d.turns.Unlock()
	d.abandoned[name] = true
}

func (d *deployer) isAbandoned(name string) bool {
	d.turns.Lock()
	defer d.turns.Unlock()
	return d.abandoned[name]
}

// replace stops a process gracefully, starts its successor, and waits until that is ready.
func (w testbedInjector) replace(ctx context.Context, kind fault.Kind, name string) error {
	if err := w.end(ctx, name, syscall.SIGTERM); err != nil {
		return err
	}
	if c := w.copyNamed(name); c != nil {
		return w.deploy(ctx, kind, c)
	}
	if err := w.start(ctx, name); err != nil {
		return err
	}
	_, isNode := numbered(name, prefixNode)
	if isNode || !w.cfg.replicated() || !w.server(name).python {
		return nil
	}
	return w.awaitInSync(ctx, w.server(name))
}

// deploy starts a stopped copy in the version that a rollout or rollback asks for.
func (w *testbed) deploy(ctx context.Context, kind fault.Kind, c *programCopy) error {
	// Old servers become unready once a new one has written records that they cannot read.  Only the
	// rest of the rollout can mend that, so it must not wait for them.
	others := w.listeningServers(ctx, c.program)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	c.runsNext.Store(kind == fault.Rollout && c.program.next != "")
	if err := w.launch(ctx, c); err != nil {
		return err
	}
	return w.awaitCopy(ctx, c, others)
}

// awaitInSync waits until the nodes have given a Python test server the counter's state.
func (w *testbed) awaitInSync(ctx context.Context, s *server) error {
	return poll(ctx, func(ctx context.Context) error {
		status, err := w.askReplicator(ctx, "status", spawnedGroup)
		if err != nil {
			return err
		}
		for _, m := range status.Members {
			if m.InStep && strings.HasSuffix(m.URI, "@"+s.address()) {
				return nil
			}
		}
		return fmt.Errorf("%s is not in sync%s", s.name, w.knownReasons(ctx, spawnedGroup))
	})
}
