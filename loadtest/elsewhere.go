package loadtest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/loadtest/fault"
	"github.com/pyro-cluster/pyro-cluster/loadtest/link"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// canApplyElsewhere refuses faults that a target which runs elsewhere cannot have.
func (c *Config) canApplyElsewhere() error {
	var errs []error
	var err error
	if c.exec, err = parseCommands(c.FaultExec); err != nil {
		errs = append(errs, err)
	}
	var ofProcesses []string
	var needed []action
	for _, f := range c.faults {
		ofNodes := slices.Contains([]string{targetLeader, targetFollower, targetNodes, targetAll}, f.Target)
		switch {
		case f.Kind == fault.Random:
			errs = append(errs, fmt.Errorf("--fault %s: random faults need --spawn: give kill and pause with every=INTERVAL", f))
		case f.Kind.OnLink() && ofNodes:
			errs = append(errs, fmt.Errorf("--fault %s: without --spawn, network faults affect only this generator's connections to object servers: target replica, replicas, or one by its name", f))
		case f.Kind.OnLink():
			continue
		case ofNodes && c.ref.Protocol == "PYRO" && !f.Kind.IsRolling():
			errs = append(errs, fmt.Errorf("--fault %s: %s has no name server that knows the nodes: call it by its name (PYRONAME:…)", f, c.ref))
		default:
			do, undo := actionsOf(f)
			ofProcesses, needed = append(ofProcesses, f.String()), append(needed, do, undo)
		}
	}
	switch {
	case err != nil || len(ofProcesses) == 0:
	case len(c.FaultExec) == 0:
		errs = append(errs, fmt.Errorf("--fault %s: faults of external processes need your commands: give %s",
			strings.Join(ofProcesses, ", "), exampleCommands(needed)))
	default:
		errs = append(errs, c.exec.check(needed))
	}
	return errors.Join(errs...)
}

// elsewhere breaks a target that runs elsewhere: its connections to this generator, and its
// processes by commands.
type elsewhere struct {
	*target
	exec    commands
	timeout time.Duration // of a command

	mu        sync.Mutex // protects what follows
	processes map[string]process
	broken    map[string]bool // by name: killed, stopped or paused by this run
	abandoned map[string]bool // those of broken that this run will not start again
}

var _ fault.Injector = (*elsewhere)(nil)

func newElsewhere(t *target) *elsewhere {
	return &elsewhere{
		target: t, exec: t.cfg.exec, timeout: t.cfg.FaultTimeout, processes: map[string]process{}, broken: map[string]bool{},
		abandoned: map[string]bool{},
	}
}

// Resolve implements [fault.Injector].
func (e *elsewhere) Resolve(ctx context.Context, s fault.Spec, rng *rand.Rand) ([]string, error) {
	names, err := e.candidates(ctx, s)
	if err != nil {
		return nil, err
	}
	if one(s.Target) {
		return oneOf(names, rng, "") // there are some
	}
	return names, nil
}

// one reports whether a word stands for one of several targets.
func one(target string) bool {
	return target == targetReplica || target == targetLeader || target == targetFollower
}

// candidates returns the names of those that a fault may be applied to now: at least one, or an
// error.
func (e *elsewhere) candidates(ctx context.Context, s fault.Spec) ([]string, error) {
	if s.Kind.IsRolling() {
		return []string{s.Target}, nil // only the user's command knows what it stands for
	}
	var found []process
	if !slices.Contains([]string{targetLeader, targetFollower, targetNodes}, s.Target) {
		list := e.servers
		if s.Kind.OnLink() {
			list = e.members // the generator connects only to these
		}
		members, err := list(ctx)
		if err != nil {
			return nil, err
		}
		primary, hasPrimary := primaryOf(members)
		anyone := s.Target == targetReplica || s.Target == targetReplicas || s.Target == targetAll
		for _, m := range members {
			if anyone && m.Alive || s.Target == m.ID || s.Target == targetPrimary && hasPrimary && m.ID == primary {
				found = append(found, process{m.ID, processServer, m.URI.Host, m.URI.Port})
			}
		}
	}
	if s.Target == targetAll || len(found) == 0 && !s.Kind.OnLink() && s.Target != targetReplica && s.Target != targetReplicas {
		nodes, err := e.nodes(ctx, s.Target)
		if err != nil {
			return nil, err
		}
		found = append(found, nodes...)
	}
	e.noticeRestarts(ctx, found)
	names := e.intact(found)
	switch {
	case len(found) == 0 && (fault.IsWord(s.Target) || s.Target == targetPrimary):
		return nil, fmt.Errorf("there is no %s", s.Target)
	case len(found) == 0 && s.Kind.OnLink():
		return nil, fmt.Errorf(`there is no object server %s: "pyro-cluster ns members" has the names`, s.Target)
	case len(found) == 0:
		return nil, fmt.Errorf(`there is no %s: "pyro-cluster ns members" and "pyro-cluster cluster members" have the names`, s.Target)
	case len(names) == 0:
		return nil, fmt.Errorf("no %s is left: this run has stopped or paused them", s.Target)
	}
	return names, nil
}

// nodes returns the nodes that a target stands for.
func (e *elsewhere) nodes(ctx context.Context, target string) ([]process, error) {
	if e.names == nil {
		return nil, nil
	}
	nodes, err := e.names.Nodes(ctx)
	if err != nil {
		return nil, fmt.Errorf("list the nodes: %w", err)
	}
	var found []process
	for _, n := range nodes {
		if !meansNode(target, n) {
			continue
		}
		host, port, err := net.SplitHostPort(n.PyroAddress)
		if err != nil {
			return nil, fmt.Errorf("node %s: %w", n.ID, err)
		}
		number, _ := strconv.Atoi(port) // 0 is no port, either
		found = append(found, process{n.ID, processNode, host, number})
	}
	return found, nil
}

func meansNode(target string, n naming.NodeInfo) bool {
	switch target {
	case targetNodes, targetAll:
		return true
	case targetLeader:
		return n.Role == naming.RoleLeader
	case targetFollower:
		return n.Role != naming.RoleLeader
	}
	return target == n.ID
}

// noticeRestarts makes an abandoned process a candidate again if it accepts connections.  Its own
// supervisor, such as systemd, has then restarted it.
func (e *elsewhere) noticeRestarts(ctx context.Context, found []process) {
	var wg sync.WaitGroup
	for _, p := range found {
		e.mu.Lock()
		abandoned := e.abandoned[p.name]
		e.mu.Unlock()
		if !abandoned {
			continue
		}
		wg.Go(func() {
			if askPort(ctx, net.JoinHostPort(p.host, strconv.Itoa(p.port))) == nil {
				e.mark(p.name, false)
			}
		})
	}
	wg.Wait()
}

// intact remembers where processes are, and returns the names of those that this run has not
// broken, in order.
func (e *elsewhere) intact(found []process) []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	var names []string
	for _, p := range found {
		e.processes[p.name] = p
		if !e.broken[p.name] {
			names = append(names, p.name)
		}
	}
	slices.Sort(names)
	return names
}

// Inject implements [fault.Injector].
func (e *elsewhere) Inject(ctx context.Context, s fault.Spec, name string) (func(context.Context) error, error) {
	if s.Kind.OnLink() {
		_, address := e.uri(name).Address()
		l, err := e.linkTo(address)
		if err != nil {
			return nil, err
		}
		return breakLinks(ctx, s, []*link.Proxy{l}, func() []func() { return nil })
	}
	do, undo := actionsOf(s)
	if s.Kind.IsRolling() {
		return nil, e.act(ctx, do, name)
	}
	e.mark(name, do != actionRestart)
	// A command that failed may have done its work all the same: what can be undone is undone.
	err := e.act(ctx, do, name)
	if undo == "" {
		e.mu.Lock()
		defer e.mu.Unlock()
		e.abandoned[name] = e.broken[name]
		return nil, err
	}
	return func(ctx context.Context) error {
		if err := e.act(ctx, undo, name); err != nil {
			return err
		}
		e.mark(name, false)
		return nil
	}, err
}

// act does something to a process, and returns when the command has ended.  The end of the run does
// not break the command off, which could leave the process down; it has a time of its own.  A rollout
// or rollback may take minutes, however, so an abort ends it.
func (e *elsewhere) act(ctx context.Context, a action, name string) error {
	p := e.process(name)
	command, err := e.exec.fill(a, p)
	if err != nil {
		return err
	}
	if !a.isRolling() {
		ctx = context.WithoutCancel(ctx)
	}
	return execute(ctx, command, e.timeout)
}

// process returns what is known of a target.  That of a rollout has only its name.
func (e *elsewhere) process(name string) process {
	e.mu.Lock()
	defer e.mu.Unlock()
	return cmp.Or(e.processes[name], process{name: name})
}

func (e *elsewhere) mark(name string, broken bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.broken[name] = broken
	delete(e.abandoned, name)
}

func (t *target) uri(id string) python.URI {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.seen[id]
}

// Step is an action that a run would take against an external target.
type Step struct {
	Fault   string `json:"fault"`
	At      string `json:"at"` // since the start of recording
	Target  string `json:"target"`
	OneOf   int    `json:"one_of"`  // number of candidates that the target is drawn from; 1: it is certain
	Command string `json:"command"` // empty: connections of the generator are broken
}

// DryRun resolves the targets of all faults, and returns what a run would do to them.  It generates
// no load and injects no fault.  The error joins the problems of all faults.
func DryRun(ctx context.Context, cfg *Config) ([]Step, error) {
	t, err := cfg.open(cfg.ref, cfg.NS)
	if err != nil {
		return nil, err
	}
	defer t.close()
	return newElsewhere(t).steps(ctx)
}

// steps returns what the faults of the run would do if they came now.
func (e *elsewhere) steps(ctx context.Context) ([]Step, error) {
	var steps []Step
	var errs []error
	for _, f := range e.cfg.faults {
		names, err := e.candidates(ctx, f)
		for _, name := range names {
			var s []Step
			if s, err = e.stepsOf(f, name); err != nil {
				break
			}
			for _, step := range s {
				step.OneOf = 1
				if one(f.Target) {
					step.OneOf = len(names)
				}
				steps = append(steps, step)
			}
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("fault %s: %w", f, err))
		}
	}
	return steps, errors.Join(errs...)
}

// stepsOf returns what a fault does to one target, and what undoes it.
func (e *elsewhere) stepsOf(f fault.Spec, name string) ([]Step, error) {
	step := Step{Fault: f.String(), At: f.At.String(), Target: name}
	if f.Kind.OnLink() {
		return []Step{step}, nil
	}
	p := e.process(name)
	do, undo := actionsOf(f)
	var err error
	if step.Command, err = e.exec.fill(do, p); err != nil || undo == "" {
		return []Step{step}, err
	}
	after := step
	after.At = (f.At + f.Duration).String()
	after.Command, err = e.exec.fill(undo, p)
	return []Step{step, after}, err
}
