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
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/fault"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/link"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

const orPartition = "or use partition with --fault-exec partition=COMMAND and heal=COMMAND"

// canApplyElsewhere refuses faults that cannot be injected into an external target.
func (c *Config) canApplyElsewhere() error {
	var errs []error
	var err error
	if c.exec, err = parseCommands(c.FaultExec); err != nil {
		errs = append(errs, err)
	}
	var ofProcesses []string
	var needed []action
	for _, f := range c.faults {
		ofNodes := meansOnlyNodes(f.Target) || f.Target == targetAll
		switch {
		case f.Kind == fault.Random:
			errs = append(errs, fmt.Errorf("--fault %s: random faults need --spawn: give kill and pause with every=INTERVAL", f))
		case c.isProxied(f) && c.hasScript():
			errs = append(errs, fmt.Errorf("--fault %s: without --spawn, a network fault cannot reach the connections of a script: use kill, stop, restart or pause, %s", f, orPartition))
		case c.isProxied(f) && ofNodes:
			errs = append(errs, fmt.Errorf("--fault %s: without --spawn, network faults affect only this generator's connections to object servers: target replica, replicas, or one by its name, %s", f, orPartition))
		case c.isProxied(f):
			continue
		case ofNodes && c.ref.Protocol == "PYRO" && !f.Kind.IsRolling():
			errs = append(errs, fmt.Errorf("--fault %s: %s has no name server that knows the nodes: call it by its name (PYRONAME:…)", f, c.ref))
		default:
			do, undo := actionsOf(f)
			ofProcesses = append(ofProcesses, f.String())
			needed = append(needed, do, undo)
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

// elsewhere injects faults into an external target.  A proxied fault affects this generator's
// connections, and any other runs the commands of --fault-exec.
type elsewhere struct {
	*target
	exec    commands
	timeout time.Duration // limit for each command

	mu          sync.Mutex // protects what follows
	processes   map[string]process
	broken      map[string]bool // names of the processes that this run has killed, stopped, paused or cut off
	abandoned   map[string]bool // the broken processes that this run will not restart
	voters      int             // the number of voting nodes when a fault last looked for one
	mostServers int             // the highest number of live servers that a fault has found
}

var _ injector = (*elsewhere)(nil)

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
		return oneOf(names, rng, "") // names is not empty
	}
	return names, nil
}

// forgo implements injector.  Resolve reserves nothing.
func (e *elsewhere) forgo(fault.Spec, []string) {}

func meansOnlyNodes(target string) bool {
	return target == targetLeader || target == targetFollower || target == targetNodes
}

// one reports whether a target keyword selects a single process out of several.
func one(target string) bool {
	return target == targetReplica || target == targetLeader || target == targetFollower
}

// candidates returns the names of the processes that a fault may hit now.  It returns at least one
// name, or an error.
func (e *elsewhere) candidates(ctx context.Context, s fault.Spec) ([]string, error) {
	if s.Kind.IsRolling() {
		return []string{s.Target}, nil // only the user's command can resolve the target
	}
	var found []process
	var noPrimary error
	if !meansOnlyNodes(s.Target) {
		list := e.servers
		if e.cfg.isProxied(s) {
			list = e.members // the generator connects only to these
		}
		members, err := list(ctx)
		if err != nil {
			return nil, err
		}
		if !e.cfg.isProxied(s) {
			e.mu.Lock()
			e.mostServers = max(e.mostServers, countAlive(members))
			e.mu.Unlock()
		}
		var primary failover.Member
		primary, noPrimary = primaryOf(members)
		anyone := s.Target == targetReplica || s.Target == targetReplicas || s.Target == targetAll
		for _, m := range members {
			isWantedPrimary := s.Target == targetPrimary && noPrimary == nil && m.ID == primary.ID
			if (anyone && m.Alive) || s.Target == m.ID || isWantedPrimary {
				found = append(found, process{m.ID, processServer, m.URI.Host, m.URI.Port})
			}
		}
	}

	onlyServers := s.Target == targetPrimary || s.Target == targetReplica || s.Target == targetReplicas
	if s.Target == targetAll || (len(found) == 0 && !e.cfg.isProxied(s) && !onlyServers) {
		nodes, err := e.nodes(ctx, s.Target)
		if err != nil {
			return nil, err
		}
		found = append(found, nodes...)
	}
	e.noticeRestarts(ctx, found)
	names := e.intact(found)
	switch {
	case len(found) == 0 && s.Target == targetPrimary:
		return nil, noPrimary
	case len(found) == 0 && fault.IsWord(s.Target):
		return nil, fmt.Errorf("there is no %s", s.Target)
	case len(found) == 0 && e.cfg.isProxied(s):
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
	voters := slices.DeleteFunc(slices.Clone(nodes), func(n naming.NodeInfo) bool { return n.Role == "nonvoter" })
	e.mu.Lock()
	e.voters = len(voters)
	e.mu.Unlock()
	var found []process
	for _, n := range nodes {
		if !meansNode(target, n) {
			continue
		}
		host, port, err := net.SplitHostPort(n.PyroAddress)
		if err != nil {
			return nil, fmt.Errorf("node %s: %w", n.ID, err)
		}
		number, _ := strconv.Atoi(port) // an invalid port becomes 0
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

// intact records the addresses of the processes.  It returns the sorted names of the processes that
// this run has not broken.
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
	if e.cfg.isProxied(s) {
		_, address := e.uri(name).Address()
		l, err := e.linkTo(address)
		if err != nil {
			return nil, err
		}
		return breakLinks(ctx, s, name, []*link.Proxy{l}, nil)
	}
	do, undo := actionsOf(s)
	if s.Kind.IsRolling() {
		return nil, e.act(ctx, do, name)
	}
	e.mark(name, do != actionRestart)
	// A command that failed may still have taken effect, so the undo function is returned along
	// with the error.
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

// act runs the command for an action on a process, and waits for it.  Only the command's own
// timeout interrupts it, since canceling it with the run could leave the process down.  A rollout
// or rollback may take minutes, however, so ctx does cancel it.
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

// process looks a target up by name.  For the target of a rollout, only the name is set.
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
	At      string `json:"at"` // time since the start of recording
	Target  string `json:"target"`
	OneOf   int    `json:"one_of"`  // number of candidates that the target is drawn from; 1: it is certain
	Command string `json:"command"` // empty for a fault that a proxy injects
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

// steps returns the steps that the run's faults would take if they were injected now.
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

// stepsOf returns the step that injects a fault into one target, and the step that undoes it.
func (e *elsewhere) stepsOf(f fault.Spec, name string) ([]Step, error) {
	step := Step{Fault: f.String(), At: f.At.String(), Target: name}
	if e.cfg.isProxied(f) {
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
