package replica

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// deployment is a testbed whose replicas in active mode have builds and a group.
type deployment struct {
	*testbed

	mu      sync.Mutex // guards what follows, and the marks of the pods
	pods    []*pod     // the members of the group
	started int
}

// pod is a replica of a deployment.
type pod struct {
	*site
	deployment *deployment
	member     *member
	power      *freezer
	uri        string
	mark       string // the reason with which the nodes list it, in place of its standing
}

func newDeployment(t *testing.T) *deployment { return &deployment{testbed: newTestbed(t)} }

// deploy starts a replica, whose deposits are larger by odd.  It returns when the replica has joined the group.
func (f *deployment) deploy(build string, odd int, replayable ...uint64) *pod {
	f.t.Helper()
	p := f.launch(build, &bank{Odd: odd}, replayable...)
	if err := p.enlist(); err != nil {
		f.t.Fatal(err, p.stop())
	}
	return p
}

// launch starts a replica, which is not yet in the group.
func (f *deployment) launch(build string, b *bank, replayable ...uint64) *pod {
	f.t.Helper()
	f.mu.Lock()
	f.started++
	p := &pod{deployment: f, power: new(freezer), uri: fmt.Sprintf("PYRO:bank@%s:%d", build, f.started)}
	f.mu.Unlock()
	servant, err := describe(b, nil, f.options)
	if err != nil {
		f.t.Fatal(err)
	}
	c := f.config(freezable{f.log, p.power})
	c.snapshots, c.build, c.logger = freezable{f.snapshots, p.power}, build, c.logger.With(slog.String("pod", p.uri))
	p.member = newMember(newState(b, mutatingMethods(servant), c.logger), c)
	p.member.replayable = replayable
	p.member.group.list = func(ctx context.Context) ([]naming.MemberHealth, error) { return f.members(), p.power.wait(ctx) }
	ctx, cancel := context.WithCancel(f.t.Context())
	wait := p.member.start(ctx)
	stop := sync.OnceValue(func() error { cancel(); return wait() })
	f.t.Cleanup(func() { stop() })
	p.site = &site{p.member, b, front(servant, p.member), stop}
	return p
}

// enlist adds the replica to the group, once it serves or knows that it waits.
func (p *pod) enlist() error {
	if err := p.join(p.deployment.t.Context()); err != nil {
		return err
	}
	uri, _ := python.ParseURI(p.uri)
	p.member.group.uri.Store(&uri)
	p.deployment.mu.Lock()
	defer p.deployment.mu.Unlock()
	p.deployment.pods = append(p.deployment.pods, p)
	return nil
}

func (f *deployment) members() (members []naming.MemberHealth) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, p := range f.pods {
		m := naming.MemberHealth{URI: p.uri, Reason: p.mark}
		if standing := p.standing(); p.mark == "" && standing.Build != "" {
			m.Reason, m.Standby = "unready: "+standing.String(), standing.IsStandby()
		}
		m.Alive = m.Reason == "" || m.Standby
		members = append(members, m)
	}
	return members
}

func (f *deployment) listed() []*pod {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.pods)
}

func (p *pod) setMark(reason string) {
	p.deployment.mu.Lock()
	defer p.deployment.mu.Unlock()
	p.mark = reason
}

func (p *pod) leaveGroup() {
	p.deployment.mu.Lock()
	defer p.deployment.mu.Unlock()
	p.deployment.pods = slices.DeleteFunc(p.deployment.pods, func(other *pod) bool { return other == p })
}

// terminate stops the replica gracefully.
func (p *pod) terminate() {
	p.retire(p.deployment.t.Context(), p.leaveGroup)
	p.stop()
}

// crash stops the replica at once.
func (p *pod) crash() {
	p.power.freeze()
	p.stop()
	p.leaveGroup()
}

// depositAnywhere retries a deposit at each member until one answers, as a group proxy does.
func (f *deployment) depositAnywhere(ctx context.Context, n failover.Number, account string) (any, error) {
	for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
		for _, p := range f.listed() {
			attempt, cancel := context.WithTimeout(ctx, 300*time.Millisecond)
			got, err := p.numbered(attempt, n, "deposit", account, 1)
			cancel()
			if err == nil {
				return got, nil
			}
		}
	}
	return nil, context.Cause(ctx)
}

// freezer cuts a replica off from the nodes.
type freezer struct {
	mu     sync.Mutex
	thawed chan struct{} // nil while the replica runs
}

func (z *freezer) freeze() (thaw func()) {
	z.mu.Lock()
	defer z.mu.Unlock()
	thawed := make(chan struct{})
	z.thawed = thawed
	return func() { close(thawed) }
}

func (z *freezer) wait(ctx context.Context) error {
	z.mu.Lock()
	thawed := z.thawed
	z.mu.Unlock()
	if thawed != nil {
		select {
		case <-thawed:
		case <-ctx.Done():
		}
	}
	return context.Cause(ctx)
}

// freezable is a log whose requests and replies wait while the replica is frozen.
type freezable struct {
	eventLog
	*freezer
}

func (l freezable) append(ctx context.Context, next uint64, data []byte) error {
	if err := l.wait(ctx); err != nil {
		return err
	}
	defer l.wait(ctx)
	return l.eventLog.append(ctx, next, data)
}

func (l freezable) read(ctx context.Context, from uint64) ([]event, error) {
	events, err := l.eventLog.read(ctx, from)
	if err != nil {
		return nil, err
	}
	return events, l.wait(ctx)
}

func (l freezable) bounds(ctx context.Context) (first, last uint64, err error) {
	first, last, _ = l.eventLog.bounds(ctx)
	return first, last, l.wait(ctx)
}

func (l freezable) purge(ctx context.Context, before uint64) error {
	if err := l.wait(ctx); err != nil {
		return err
	}
	return l.eventLog.purge(ctx, before)
}
