package simulation

import (
	"context"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/e2e/simulation/simdisk"
	"github.com/pyro-cluster/pyro-cluster/internal/node/conductor"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/simnet"
)

// fault is a kind of fault.  inject returns what heals it, or nil if it ends by itself.
type fault struct {
	name string
	// tolerated says that clients must be served however long the fault lasts.
	tolerated bool
	inject    func(target) (heal func())
}

// target is what a fault hits.
type target struct {
	*testbed
	m *machine
	dice
}

// clusterFaults need several nodes.
var clusterFaults = []fault{
	{"a node is isolated", true, func(t target) func() { return t.net.Cut(bothWays(t.inbound())...) }},
	{"a node receives nothing", true, func(t target) func() { return t.net.Cut(t.inbound()...) }},
	{"a node sends nothing", true, func(t target) func() { return t.net.Cut(reversed(t.inbound())...) }},
	{"one link is cut", true, func(t target) func() { return t.net.Cut(bothWays(some(t.dice, 1, 1, t.inbound()))...) }},
	{"the cluster is split", false, splitCluster},
	{"random paths are cut", false, func(t target) func() { return t.net.Cut(t.somePaths()...) }},
	{"paths are slow", false, func(t target) func() {
		return t.net.Delay(t.between(10*time.Millisecond, time.Second), t.somePaths()...)
	}},
	{"connections deliver late", false, func(t target) func() { t.net.Stall(t.lateness(), t.somePaths()...); return nil }},
	{"connections are forgotten", false, func(t target) func() { t.net.Forget(t.somePaths()...); return nil }},
	{"connections are reset", false, func(t target) func() { t.net.Reset(t.somePaths()...); return nil }},
	{"a message stalls halfway", false, func(t target) func() {
		_, remove := t.net.Set(simnet.Trap{Paths: t.somePaths(), Passes: t.Float64(), Delay: t.lateness()})
		return remove
	}},
	{"a snapshot arrives late", true, delaySnapshot},
	{"a snapshot stalls halfway", true, func(t target) func() {
		return trapSnapshot(t, 1, time.Hour) // raft writes the request, and then the state
	}},

	{"a disk is down to its reserve", true, func(t target) func() {
		t.filled.Store(true)
		return t.m.disk.Inject(simdisk.Fault{Low: true})
	}},
	{"a wall clock jumps", true, jumpClock},
	{"leadership is transferred", false, transferLeadership},
	{"a node is replaced", false, replaceNode},
}

// machineFaults also apply to a single node, where no replica hides what its disk loses.
var machineFaults = []fault{
	{"a node is killed", true, func(t target) func() { return t.m.kill() }},
	{"a node loses power", true, func(t target) func() { return t.m.cutPower() }},
	{"a node crashes during a sync", false, crashInSync},
	{"all nodes crash", false, func(t target) func() { return each(t.machines, t.crash()) }},
	{"a node is killed, and later loses power", false, killThenCut},
	{"a node shuts down", false, shutDown},
	{"a node restarts with any log store", false, func(t target) func() {
		return t.m.end((*simnet.Process).Kill, func() { t.m.store = pick(t.dice, logStores...) })
	}},

	{"a disk is slow", false, func(t target) func() {
		return t.m.disk.Inject(simdisk.Fault{Delay: t.between(20*time.Millisecond, 2*time.Second)})
	}},
	{"a disk hangs", true, func(t target) func() { return t.m.disk.Inject(simdisk.Fault{Hang: true}) }},
	{"the event files hang", true, func(t target) func() { return t.m.disk.Inject(simdisk.Fault{Hang: true, Prefix: "topics"}) }},
	{"a disk is full", false, fillDisk},
}

// memberFaults need a workload with object servers.
var memberFaults = []fault{
	{"members are killed", false, func(t target) func() { return each(some(t.dice, 1, 3, t.members), (*member).kill) }},
	{"a member stops gracefully", false, stopMember},
	{"a snapshot replaces the deltas", false, saveTables},
	{"an object switches its mode", false, switchMode},
	{"connections to a member are reset", false, func(t target) func() {
		t.net.Reset(simnet.Path{From: t.m.ip, To: pick(t.dice, t.members...).uri.Host})
		return nil
	}},
}

// each injects a fault into all victims.
func each[T any](victims []T, inject func(T) func()) (heal func()) {
	var heals []func()
	for _, v := range victims {
		heals = append(heals, inject(v))
	}
	return func() {
		for _, heal := range heals {
			heal()
		}
	}
}

// lateness returns a delay that is often longer than the timeout of a request.
func (t target) lateness() time.Duration { return t.between(time.Second, 10*time.Second) }

func (t target) crash() func(*machine) func() {
	return pick(t.dice, (*machine).kill, (*machine).cutPower)
}

// inbound returns the paths from the other nodes to the target.
func (t target) inbound() []simnet.Path { return t.into(t.m) }

// into returns the paths that lead to some nodes from the other ones.
func (t target) into(side ...*machine) (paths []simnet.Path) {
	for _, to := range side {
		for _, from := range t.machines {
			if !slices.Contains(side, from) {
				paths = append(paths, simnet.Path{From: from.ip, To: to.ip})
			}
		}
	}
	return paths
}

// somePaths returns any of the paths among nodes and clients.
func (t target) somePaths() (paths []simnet.Path) {
	for _, m := range t.machines {
		paths = slices.Concat(paths, t.into(m), bothWays([]simnet.Path{{From: clientHost, To: m.ip}}))
	}
	paths = some(t.dice, 1, len(paths)/2, paths)
	t.log.Info("affected", "paths", paths)
	return paths
}

func reversed(paths []simnet.Path) (back []simnet.Path) {
	for _, p := range paths {
		back = append(back, simnet.Path{From: p.To, To: p.From})
	}
	return back
}

func bothWays(paths []simnet.Path) []simnet.Path { return append(reversed(paths), paths...) }

func splitCluster(t target) func() {
	half := len(t.machines) / 2
	paths := t.into(some(t.dice, half, half, t.machines)...)
	t.log.Info("affected", "paths", paths)
	return t.net.Cut(bothWays(paths)...)
}

// trapSnapshot keeps a node down until it is likely to need a snapshot, and then holds that back.
func trapSnapshot(t target, passes float64, delay time.Duration) func() {
	restart := t.m.kill()
	time.Sleep(t.between(2*time.Second, 5*time.Second))
	// Raft encodes a request as a map, with the names of its fields.
	caught, remove := t.net.Set(simnet.Trap{Paths: t.inbound(), Marker: "SnapshotVersion", Passes: passes, Delay: delay})
	restart()
	select {
	case <-caught:
		t.log.Info("snapshot caught", "target", t.m.name)
	case <-time.After(3 * time.Second):
	}
	return remove
}

// delaySnapshot lets the leader's retry overtake a snapshot, and lasts until that has arrived.
func delaySnapshot(t target) func() {
	delay := t.between(3*time.Second, 5*time.Second)
	defer time.Sleep(delay)
	return trapSnapshot(t, 0, delay)
}

// crashInSync aims at the short windows between the steps of a write.
func crashInSync(t target) func() {
	syncs := make(chan struct{})
	defer t.m.disk.Inject(simdisk.Fault{Prefix: pick(t.dice, "", "snapshots", "topics", "node.json"), Syncs: syncs})()
	ctx, cancel := context.WithTimeout(t.t.Context(), 2*time.Second)
	defer cancel()
	for range 1 + t.IntN(4) {
		select {
		case <-syncs:
		case <-ctx.Done():
		}
	}
	return t.crash()(t.m)
}

// killThenCut has a process take over what its predecessor left in the page cache.
func killThenCut(t target) func() {
	t.m.kill()()
	time.Sleep(t.between(500*time.Millisecond, 5*time.Second))
	return t.m.cutPower()
}

func fillDisk(t target) func() {
	t.filled.Store(true)
	return t.m.disk.Inject(simdisk.Fault{Low: true, Full: t.oneIn(2)})
}

func shutDown(t target) func() {
	if p := t.m.process.Load(); p != nil {
		p.terminate()
	}
	return nil
}

// jumpClock moves a clock by anything up to a year.  Two such clocks do not agree on a jump that
// matters, which docs/operate/deploy.md#clocks names as a limit.
func jumpClock(t target) func() {
	jump := t.between(time.Second, 365*24*time.Hour) * pick[time.Duration](t.dice, 1, -1)
	t.log.Info("affected", "jump", jump)
	t.clockJumped.Store(true)
	t.m.skew.Add(int64(jump))
	return func() { t.m.skew.Add(-int64(jump)) }
}

func transferLeadership(t target) func() {
	ctx, cancel := context.WithTimeout(t.t.Context(), 3*time.Second)
	defer cancel()
	t.log.Info("transfer", "err", t.admin.TransferLeadership(ctx, pick(t.dice, "", pick(t.dice, t.machines...).name)))
	return nil
}

func switchMode(t target) func() {
	if len(t.replicated) > 0 {
		ctx, cancel := context.WithTimeout(t.t.Context(), 5*time.Second)
		defer cancel()
		name, mode := pick(t.dice, t.replicated...), pick(t.dice, conductor.ModeActive, conductor.ModePrimary)
		t.log.Info("switch", "object", name, "mode", mode, "err", t.replicate(ctx, t.m, name, conductor.Definition{Mode: mode}))
	}
	return nil
}

// replaceNode gives a node an empty disk, with or without removing it from the cluster first.  Like a
// careful operator it replaces no second node until the cluster is whole again, and only kills that.
func replaceNode(t target) func() {
	if t.replacing.Swap(true) {
		return t.m.kill()
	}
	if t.oneIn(2) {
		t.m.removed.Store(true)
		defer t.m.removed.Store(false)
		ctx, cancel := context.WithTimeout(t.t.Context(), 2*recoveryTimeout)
		defer cancel()
		if err := retry(ctx, func(ctx context.Context) error { return t.admin.RemoveNode(ctx, t.m.id) }); err != nil {
			t.t.Errorf("remove %s: %v", t.m.name, err)
		}
		time.Sleep(t.between(10*time.Millisecond, 2*time.Second))
	}
	return t.m.end((*simnet.Process).Kill, t.m.disk.Erase)
}
