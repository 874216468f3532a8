package cluster

import (
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/storage"
)

// Stats is a node's view of itself and of raft at one moment.
type Stats struct {
	State         string // "leader", "follower", "candidate" or "shutdown"
	HasLeader     bool   // some node is known to lead
	Term          uint64
	LastIndex     uint64
	CommitIndex   uint64
	AppliedIndex  uint64
	LeaderChanges uint64 // leaders seen since the node was opened
	// LastContact is the time since a follower heard of its leader, or since the node was opened if
	// it never did.  It is 0 on the leader.
	LastContact time.Duration
	// WritesWaiting is, on the leader, how long writes have waited without one being committed.  It
	// is 0 when the leader is idle.
	WritesWaiting time.Duration

	Voters, Nonvoters int // member counts in raft's configuration
	PlainConns        int // open connections with other nodes that have no TLS

	SnapshotIndex uint64    // 0 if there is no snapshot
	SnapshotTime  time.Time // when the newest snapshot was begun; zero if there is none
	LogStore      LogStore  // the store in use; never empty
	LogBytes      int64     // size of the log's files; 0 if unknown
	DataBytes     int64     // size of all files in the data directory, a moment ago
	// DiskBytes and DiskFreeBytes are the size of the data directory's file system and its free part,
	// without the empty blocks that it holds back for root.  They are 0 if unknown.
	DiskBytes, DiskFreeBytes int64
	// DiskWantedBytes is the free space from which a node that was full takes events again.
	DiskWantedBytes int64

	// SegmentsMissing are files with events of durable topics that this node still has to get from
	// others, and SegmentsLost those that it lacks and no other node has.
	SegmentsMissing, SegmentsLost int
}

// Stats returns the node's statistics.  It waits for no other node, but it reads the sizes of the files
// in the data directory, so a hung disk can block it.
func (n *Node) Stats() Stats {
	state := n.raft.State()
	s := Stats{
		State:         strings.ToLower(state.String()),
		HasLeader:     n.watch.current().ID != "",
		Term:          n.raft.CurrentTerm(),
		LastIndex:     n.raft.LastIndex(),
		CommitIndex:   n.raft.CommitIndex(),
		AppliedIndex:  n.machine.index(),
		LogStore:      LogStore(n.disk.Log.Kind),
		LeaderChanges: n.watch.seen.Load(),
	}
	if state != raft.Leader {
		since := n.raft.LastContact()
		if since.IsZero() {
			since = n.opened
		}
		s.LastContact = time.Since(since)
	}
	if t, err := n.leadership.term(); err == nil {
		s.WritesWaiting = t.batcher.stall.Elapsed()
	}
	for _, server := range n.members.servers() {
		if server.Suffrage == raft.Voter {
			s.Voters++
		} else {
			s.Nonvoters++
		}
	}
	for _, plain := range n.port.Conns() {
		if plain {
			s.PlainConns++
		}
	}
	end, at := n.disk.Snapshots.Latest()
	s.SnapshotIndex, s.SnapshotTime = end.Index, at
	s.LogBytes = storage.LogBytes(n.disk.Log.Path)
	s.DataBytes = n.data.Size()
	if size, free, err := storage.DiskSpace(n.opts.DataDir); err == nil {
		s.DiskBytes, s.DiskFreeBytes = size, free
		s.DiskWantedBytes = reserveOf(true, size, n.diskGrowth())
	}
	s.SegmentsMissing, s.SegmentsLost = n.repairer.Missing()
	return s
}
