package fsm

import "slices"

// commandTime is less than what a cluster needs for a command, in nanoseconds.
const commandTime = 10_000

// leastRise is by how much the revision of a new cluster rises if its clock is behind.
const leastRise = 100_000

// ForNewCluster returns the state with which a new cluster begins that takes the place of the old
// one.  v is from a backup, or from the one node that is left.  now is in nanoseconds since 1970.
//
// The old cluster may have run commands after v, and clients may have seen their revisions.  So the
// revision rises by more than the number of commands that there can have been since the last one in
// v.  No revision means two things then, and a fencing token of the new cluster is higher than all
// those of the old one.
//
// The sessions stay: a client that repeats a command whose result v has gets that result.  The
// leases stay as well, and end if nobody renews them.  The locks are free, since the old cluster
// may have given them to others, and a holder that was told so would never give them back.
//
// The nodes and their incarnations are gone.  The history begins anew, since nobody can go on from
// a revision of the old cluster ([View.Since]).
func (v *View) ForNewCluster(id string, now int64) *View {
	t := &txn{View: *v, reason: "a new cluster began with a backup"}
	t.clusterID = id
	t.revision += uint64(max((now-v.time)/commandTime, leastRise))
	t.nodes, t.incarnations = tree[string, *Node]{}, tree[string, uint64]{}
	t.history = history{}
	for l := range v.Locks("") {
		for _, c := range slices.Backward(l.Claims) { // the holder last, so that nobody follows it
			t.unlock(l.Name, c.Lease)
		}
	}
	t.full = tree[string, struct{}]{}
	t.history = history{floor: t.revision}
	return &t.View
}

// WithoutEvents returns the state with all topics empty, for a backup that has no files with their
// events. The cursors stay, and numbers go on where they were.
func (v *View) WithoutEvents() *View {
	next := *v
	for _, topic := range v.topics.all() {
		empty := *topic
		empty.First, empty.Bytes, empty.segments = topic.Last+1, 0, tree[uint64, *Segment]{}
		next.topics = next.topics.put(topic.Name, &empty)
	}
	return &next
}
