package audit

import (
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// Follower records a node's changes in a log whose earlier lines may be those of another cluster.
// It is safe for concurrent use.
type Follower struct {
	Log *Log
	// ClusterID returns "" while the node does not know its cluster yet.
	ClusterID func() string

	mu      sync.Mutex // guards what follows
	cluster string
	waiting [][]fsm.Change // the entries that were applied before the cluster was known
}

// Changed records the effects of a Raft log entry, as soon as the cluster is known.
func (f *Follower) Changed(changes []fsm.Change) {
	if len(changes) == 0 {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.waiting = append(f.waiting, changes)
	f.flushLocked()
}

// Flush records the changes that have waited for the cluster's id, if that is known by now.
func (f *Follower) Flush() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.flushLocked()
}

func (f *Follower) flushLocked() {
	if f.cluster == "" {
		f.cluster = f.ClusterID()
	}
	if f.cluster == "" {
		return
	}
	for _, changes := range f.waiting {
		f.Log.enter(f.cluster, &changes[0])
		f.Log.Changed(changes)
	}
	clear(f.waiting)
	f.waiting = f.waiting[:0]
}

// enter prepares the log for the next change of a cluster.  Changes up to the log's revision are
// skipped as replays, so it forgets a revision that belongs to another history.
func (l *Log) enter(cluster string, next *fsm.Change) {
	l.mu.Lock()
	defer l.mu.Unlock()
	isOtherCluster := l.cluster != "" && l.cluster != cluster
	// Only the time tells if the data directory was put back from a copy.  A wrong clock can thus
	// record a change twice.
	//
	// Stored data: the same goes for the lines of releases up to 0.7, which name no cluster.
	reusesRevision := next.Revision <= l.revision && time.Unix(0, next.Time).After(l.lastWritten)
	if isOtherCluster || reusesRevision {
		l.revision = max(next.Revision, 1) - 1
	}
	if next.Revision > l.revision {
		l.cluster = cluster
	}
}
