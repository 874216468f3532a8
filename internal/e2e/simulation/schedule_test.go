package simulation

import (
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/node/conductor"
	"github.com/pyro-cluster/pyro-cluster/replica"
)

const (
	rounds         = 3
	faultsPerRound = 12
	// recoveryTimeout is the bound of the liveness checks.  The longest timeout on the way is that of a
	// leader whose snapshot makes no progress: 48 s in the default profile.
	recoveryTimeout = 90 * time.Second
)

// dice are the source of a schedule's choices.  A goroutine gets its own by split, so that they do not
// depend on the interleaving.
type dice struct{ *rand.Rand }

func newDice(seed uint64) dice { return dice{rand.New(rand.NewPCG(seed, 0))} }

func (d dice) split() dice      { return newDice(d.Uint64()) }
func (d dice) oneIn(n int) bool { return d.IntN(n) == 0 }

// between returns a duration from a log-uniform distribution, so that every magnitude occurs.
func (d dice) between(low, high time.Duration) time.Duration {
	return time.Duration(float64(low) * math.Pow(float64(high)/float64(low), d.Float64()))
}

func pick[T any](d dice, from ...T) T { return from[d.IntN(len(from))] }

// some returns between low and high of the items, in their order.
func some[T any](d dice, low, high int, from []T) (chosen []T) {
	indexes := d.Perm(len(from))[:low+d.IntN(high-low+1)]
	slices.Sort(indexes)
	for _, i := range indexes {
		chosen = append(chosen, from[i])
	}
	return chosen
}

var workloads = []func(*testbed){
	func(w *testbed) { w.clients.StartNames() },
	func(w *testbed) { w.clients.StartLedger() },
	func(w *testbed) { w.clients.StartLeases() },
	func(w *testbed) { w.clients.StartLocks() },
	func(w *testbed) { w.clients.StartTopic() },
	func(w *testbed) { w.clients.StartNewTopics() },
	func(w *testbed) {
		w.clients.StartConsumers()
		w.clients.StartJobs()
		w.clients.StartDelayedJobs()
	},
	(*testbed).startGroups,
	func(w *testbed) { w.startReplicated("active", conductor.ModeActive) },
	func(w *testbed) { w.startReplicated("primary", conductor.ModePrimary) },
	func(w *testbed) { w.startReplicated(tablesObject, conductor.ModePrimary) },
	func(w *testbed) { w.startGoReplicas("go-active", replica.Options{SnapshotCalls: 50}) },
	func(w *testbed) { w.startGoReplicas("go-primary", replica.Options{Primary: true}) },
}

func runSchedule(t *testing.T, seed uint64, dir string) {
	d := newDice(seed)
	w := startTestbed(t, d.split(), dir, 1, 1, 3, 3, 3, 3, 3, 5)
	faults, load := slices.Concat(machineFaults, clusterFaults), 2
	if len(w.machines) == 1 {
		faults, load = machineFaults, 4
	}
	for _, start := range some(d, load, 2*load, workloads) {
		start(w)
	}
	mix := some(d, 2, 8, faults)
	if len(w.members) > 0 && d.oneIn(2) {
		mix = append(mix, memberFaults...)
	}
	if len(w.replicas) > 0 && !d.oneIn(4) {
		mix = append(mix, replicaFaults...)
	}
	w.checkPlannedChanges(newDice(w.config.Seed))
	for range rounds {
		w.burst(d, mix)
		if len(w.machines) > 1 {
			w.checkQuorumServes(d.split(), faults)
		}
		w.awaitReady()
		if t.Failed() {
			return
		}
	}
	// This check cuts the power of a quorum and restarts every node, so the final checks then see what is
	// on the disks.  Without it they see what the faults have left in the nodes' memory and connections.
	if d.oneIn(2) {
		w.checkLeadersDisk(pick(d, hungDisk, fullDisk))
	}
	w.must("after all faults", w.clients.AwaitProgress(recoveryTimeout))
	w.log.Info("final checks")
	w.clients.Check()
}

// burst injects faults that overlap, and returns when all have been healed.
func (w *testbed) burst(d dice, mix []fault) {
	var active sync.WaitGroup
	pace := d.between(500*time.Millisecond, 8*time.Second)
	for range faultsPerRound {
		time.Sleep(d.between(pace/50, pace))
		f, own, lasts := pick(d, mix...), d.split(), d.between(20*time.Millisecond, 5*time.Second)
		active.Go(func() {
			defer w.inject(f, own)()
			time.Sleep(lasts)
		})
	}
	active.Wait()
}

// checkQuorumServes checks that clients recover from a burst although one node stays faulty.  Healing
// everything would hide a cluster that waits for that node.
func (w *testbed) checkQuorumServes(d dice, faults []fault) {
	f := pick(d, slices.DeleteFunc(slices.Clone(faults), func(f fault) bool { return !f.tolerated })...)
	if d.oneIn(2) || w.replacing.Load() { // until the new node votes, the cluster tolerates no fault
		w.awaitReady()
	}
	if w.filled.Swap(false) { // until that node has caught up, topics tolerate no other fault
		w.awaitReady()
		time.Sleep(15 * time.Second)
	}
	defer w.inject(f, d)()
	time.Sleep(d.between(200*time.Millisecond, 2*time.Second))
	w.must("while "+f.name, w.clients.AwaitProgress(recoveryTimeout))
}

// inject applies a fault, half of the time to the leader.
func (w *testbed) inject(f fault, d dice) (heal func()) {
	m := pick(d, w.machines...)
	if i := slices.IndexFunc(w.machines, (*machine).leads); d.oneIn(2) && i >= 0 {
		m = w.machines[i]
	}
	log := w.log.With("fault", f.name, "target", m.name, "number", injected.Add(1))
	log.Info("FAULT")
	undo := f.inject(target{w, m, d})
	return func() {
		if undo != nil {
			undo()
			log.Info("HEALED")
		}
	}
}
