package storage

import (
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// boltLog is the log store "boltdb": every write is one transaction of raft-boltdb, and returns
// when that is durable.  The caller must not delete the end of the log while it appends.
type boltLog struct {
	Backend
	// recent caches the newest entries, by index modulo its length.  raft.LogCache would do, but it
	// flattens the error of a write to text, which hides a full disk.
	recent [cachedEntries]atomic.Pointer[raft.Log]
}

// cachedEntries is how many of the newest entries stay in memory, so that replication to followers
// that are in sync does not decode them again.  At most two entries are in flight, and each may
// have more than a megabyte.
const cachedEntries = 8

// GetLog implements [raft.LogStore].
func (l *boltLog) GetLog(index uint64, entry *raft.Log) error {
	if e := l.recent[index%cachedEntries].Load(); e != nil && e.Index == index {
		*entry = *e
		return nil
	}
	return l.Backend.GetLog(index, entry)
}

// StoreLog implements [raft.LogStore].
func (l *boltLog) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs implements [raft.LogStore].
func (l *boltLog) StoreLogs(entries []*raft.Log) error {
	if err := l.Backend.StoreLogs(entries); err != nil {
		return err
	}
	for _, e := range entries {
		l.recent[e.Index%cachedEntries].Store(e)
	}
	return nil
}

// DeleteRange implements [raft.LogStore].
func (l *boltLog) DeleteRange(low, high uint64) error {
	for i := range l.recent {
		l.recent[i].Store(nil)
	}
	return l.Backend.DeleteRange(low, high)
}
