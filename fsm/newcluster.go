package fsm

import "strings"

// commandTime is a lower bound of the time that a cluster needs for a command, in nanoseconds.
const commandTime = 10_000

// leastRise is the minimum increase of the revision in a new cluster, whose clock may be behind.
const leastRise = 100_000

// Epoch is 2025-01-01 UTC in nanoseconds since 1970.  No cluster is older, so a clock that shows an
// earlier time has not been set.
const Epoch = int64(1_735_689_600e9)

// ForNewCluster returns the initial state of a new cluster that replaces the old one.  v is from a
// backup, or from the one surviving node.  now is in nanoseconds since 1970.
//
// The old cluster may have run commands after v, and clients may have seen their revisions.  So the
// revision rises by more than the number of commands that can have run since the last one in v.
// The time of v may come from a wrong clock, so the revision also exceeds the number of commands
// that can have run since [Epoch].  No revision is then reused, and every fencing token of the new
// cluster is higher than those of the old one.
//
// The sessions stay, so a client that retries a command whose result is in v gets that result.
//
// The leases and their locks stay, since the holders may still be running.  But an owner may have
// taken or released locks after v, and the only way to tell it is to report its lease as ended.  So
// the leases are not [Lease.Renewable], and expire after their TTL.  The exception is a lease with
// [OneLockPrefix] that holds its lock in v: what its owner believes is still true.
//
// The nodes and their incarnations are dropped.  So is the history, since no client can resume from
// a revision of the old cluster ([View.Since]).
func (v *View) ForNewCluster(id string, now int64) *View {
	next := *v
	next.clusterID = id
	next.revision += uint64(max((now-v.time)/commandTime, leastRise))
	next.revision = max(next.revision, uint64(max(now-Epoch, 0)/commandTime))
	next.nodes, next.incarnations = tree[string, *Node]{}, tree[string, uint64]{}
	next.full = tree[string, struct{}]{}
	next.history = history{floor: next.revision}
	for l := range v.Leases() {
		if !v.holdsItsOneLock(&l) {
			l.Granted = 0
			next.leases = next.leases.put(l.ID, &l)
		}
	}
	return &next
}

// holdsItsOneLock reports whether l exists for a single lock, and holds it.
func (v *View) holdsItsOneLock(l *Lease) bool {
	_, locks := l.Keeps()
	if !strings.HasPrefix(l.ID, OneLockPrefix) || len(locks) != 1 {
		return false
	}
	lock, _ := v.Lock(locks[0])
	return lock.Holder().Lease == l.ID
}
