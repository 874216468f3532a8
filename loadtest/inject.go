package loadtest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/fault"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/link"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// testbedInjector injects faults into the processes that the run has spawned.
type testbedInjector struct {
	*testbed
	loadEnded <-chan struct{}
}

var _ fault.Injector = testbedInjector{}

// Resolve implements [fault.Injector].
func (w testbedInjector) Resolve(ctx context.Context, s fault.Spec, rng *rand.Rand) ([]string, error) {
	if s.Target == targetLeader || s.Target == targetFollower {
		return w.byRole(ctx, s.Target, rng)
	}
	for _, p := range w.cfg.programs {
		if s.Target == p.name {
			return oneOf(w.preferReady(namesOf(w.copiesOf(p))), rng, "no copy of "+p.name+" runs")
		}
	}
	servers, nodes := w.cfg.processesOf(targetReplicas), w.cfg.processesOf(targetNodes)
	switch s.Target {
	case targetPrimary:
		return w.primary(ctx)
	case targetReplica:
		return oneOf(w.preferReady(servers), rng, "no object server runs")
	case targetReplicas:
		return someOf(w.running(servers), "no object server runs")
	case targetNodes:
		return someOf(w.running(nodes), "no node runs")
	case targetAll:
		return someOf(w.running(append(servers, nodes...)), "nothing runs")
	}
	return someOf(w.running([]string{s.Target}), s.Target+" does not run")
}

func oneOf(names []string, rng *rand.Rand, none string) ([]string, error) {
	if len(names) == 0 {
		return nil, errors.New(none)
	}
	return []string{names[rng.IntN(len(names))]}, nil
}

func someOf(names []string, none string) ([]string, error) {
	if len(names) == 0 {
		return nil, errors.New(none)
	}
	return names, nil
}

// running returns the names of the processes that are neither down nor paused.
func (w *testbed) running(names []string) []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(names), func(n string) bool { return w.down[n] || w.paused[n] })
}

// preferReady returns the running processes that are not restarting, or all running ones if there is no such process.
// A fault that hits a process which does not serve yet would test nothing.
func (w *testbed) preferReady(names []string) []string {
	running := w.running(names)
	ready := slices.DeleteFunc(slices.Clone(running), func(name string) bool {
		c := w.copyNamed(name)
		return c != nil && c.latest.Load().restarting.Load()
	})
	if len(ready) == 0 {
		return running
	}
	return ready
}

func (w testbedInjector) byRole(ctx context.Context, role string, rng *rand.Rand) ([]string, error) {
	nodes, err := w.names.Nodes(ctx)
	if err != nil {
		return nil, fmt.Errorf("find the leader: %w", err)
	}
	var names []string
	for _, n := range nodes {
		i := w.nodes.Index(n.PyroAddress)
		if i >= 0 && (n.Role == naming.RoleLeader) == (role == targetLeader) {
			names = append(names, nodeName(i))
		}
	}
	return oneOf(w.running(names), rng, "no "+role+" runs")
}

// Inject implements [fault.Injector].
func (w testbedInjector) Inject(ctx context.Context, s fault.Spec, name string) (func(context.Context) error, error) {
	switch s.Kind {
	case fault.Kill:
		return w.endAndStart(ctx, s, name, syscall.SIGKILL)
	case fault.Stop:
		return w.endAndStart(ctx, s, name, syscall.SIGTERM)
	case fault.Restart:
		start, err := w.endAndStart(ctx, s, name, syscall.SIGTERM)
		if err != nil {
			return nil, err
		}
		return nil, start(ctx)
	case fault.Pause:
		return w.pause(name)
	}
	return breakLinks(ctx, s, name, w.linksOf(name), w.dialedBy(name))
}

// endAndStart ends a process.  It returns a function that restarts the process, or nil if the fault
// is permanent.
func (w testbedInjector) endAndStart(ctx context.Context, s fault.Spec, name string, sig syscall.Signal) (func(context.Context) error, error) {
	w.mark(w.down, name, true)
	if err := w.end(ctx, name, sig); err != nil {
		return nil, err
	}
	if s.Duration == 0 && s.Kind != fault.Restart {
		return nil, nil
	}
	if c := w.copyNamed(name); c != nil {
		return func(ctx context.Context) error { return w.restart(ctx, c) }, nil
	}
	return func(ctx context.Context) error {
		if err := w.start(ctx, name); err != nil {
			return err
		}
		w.mark(w.down, name, false)
		return nil
	}, nil
}

func (w testbedInjector) end(ctx context.Context, name string, sig syscall.Signal) error {
	if c := w.copyNamed(name); c != nil {
		return c.end(ctx, sig)
	}
	if i, ok := numbered(name, prefixNode); ok {
		return w.nodes.End(i-1, sig)
	}
	return w.excuseExit(w.server(name).process.End(sig))
}

func (w testbedInjector) start(ctx context.Context, name string) error {
	if i, ok := numbered(name, prefixNode); ok {
		if err := w.nodes.Launch(i - 1); err != nil {
			return err
		}
		return w.awaitNode(ctx, i-1)
	}
	return w.startServer(ctx, w.server(name))
}

// awaitNode waits until a node is ready.  The timeout starts only at the end of the load, since
// other faults may deny it a quorum until then.
func (w testbedInjector) awaitNode(ctx context.Context, i int) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		select {
		case <-w.loadEnded:
		case <-ctx.Done():
		}
		if deadline.Sleep(ctx, readyTimeout) {
			cancel(fmt.Errorf("waited for %v after the load", readyTimeout))
		}
	}()
	return w.nodes.AwaitReady(ctx, i)
}

// restart starts a copy of a program again, and waits until it serves.
func (w testbedInjector) restart(ctx context.Context, c *programCopy) error {
	if w.programExit() != nil {
		return nil // the exit has already failed the run
	}
	if err := w.launch(ctx, c); err != nil {
		return err
	}
	launched := c.latest.Load()
	launched.restarting.Store(true)
	defer launched.restarting.Store(false)
	w.mark(w.down, c.name, false)
	err := w.awaitCopy(ctx, c, nil)
	if w.programExit() != nil {
		return nil
	}
	return err
}

func (w testbedInjector) server(name string) *server {
	return w.servers[slices.IndexFunc(w.servers, func(s *server) bool { return s.name == name })]
}

func (w testbedInjector) signal(name string, sig syscall.Signal) error {
	if c := w.copyNamed(name); c != nil {
		c.latest.Load().SignalAll(sig)
		return nil
	}
	if i, ok := numbered(name, prefixNode); ok {
		return w.nodes.Signal(i-1, sig)
	}
	return w.server(name).process.Signal(sig)
}

func (w testbedInjector) pause(name string) (func(context.Context) error, error) {
	w.mark(w.paused, name, true)
	if err := w.signal(name, spawn.Pause); err != nil {
		return nil, err
	}
	return func(context.Context) error {
		defer w.mark(w.paused, name, false)
		return w.signal(name, spawn.Resume)
	}, nil
}

// linksOf returns the proxies in front of a process.  The proxy for its clients comes first.
func (w testbedInjector) linksOf(name string) []*link.Proxy {
	if i, ok := numbered(name, prefixNode); ok {
		return []*link.Proxy{w.nodeLink[i-1].clients, w.nodeLink[i-1].nodes}
	}
	return []*link.Proxy{w.server(name).link}
}

// dialedBy returns the proxies through which a node dials the other nodes.  It is empty for other processes.
func (w testbedInjector) dialedBy(name string) []*link.Proxy {
	if _, isNode := numbered(name, prefixNode); !isNode {
		return nil
	}
	var links []*link.Proxy
	for i, l := range w.nodeLink {
		if nodeName(i) != name {
			links = append(links, l.nodes)
		}
	}
	return links
}

// breakLinks applies a fault to the proxies in front of a target, and to its connections through those that it dials.
func breakLinks(ctx context.Context, s fault.Spec, name string, links, dialed []*link.Proxy) (func(context.Context) error, error) {
	var heals []func()
	switch s.Kind {
	case fault.Slow:
		for _, l := range dialed {
			heals = append(heals, l.SlowFrom(name, s.Delay))
		}
		for _, l := range links {
			heals = append(heals, l.Slow(s.Delay))
		}
	case fault.Partition:
		for _, l := range dialed {
			heals = append(heals, l.Partition(name))
		}
		for _, l := range links {
			heals = append(heals, l.Partition(""))
		}
	case fault.Cut:
		return nil, links[0].Cut(ctx)
	case fault.Reset:
		return nil, whenConnected(ctx, links, (*link.Proxy).Reset)
	case fault.HalfOpen:
		err := whenConnected(ctx, links, func(l *link.Proxy) error {
			heal, err := l.HalfOpen()
			if err == nil {
				heals = append(heals, heal)
			}
			return err
		})
		if err != nil {
			return nil, err
		}
	default:
		return nil, fmt.Errorf("%s is not a network fault", s.Kind)
	}
	return func(context.Context) error {
		for _, heal := range heals {
			heal()
		}
		return nil
	}, nil
}

const (
	connectedTimeout = 5 * time.Second
	connectedPoll    = 2 * time.Millisecond
)

// whenConnected applies f to all links, and succeeds if f succeeds for any: a node may have clients
// but no peers, or the reverse.  It retries for up to connectedTimeout, since the callers may just
// have lost their connections.
func whenConnected(ctx context.Context, links []*link.Proxy, f func(*link.Proxy) error) error {
	ctx, cancel := context.WithTimeout(ctx, connectedTimeout)
	defer cancel()
	tick := time.NewTicker(connectedPoll)
	defer tick.Stop()
	for {
		var errs []error
		for _, l := range links {
			if err := f(l); err != nil {
				errs = append(errs, err)
			}
		}
		if len(errs) < len(links) {
			return nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return errors.Join(errs...)
		}
	}
}
