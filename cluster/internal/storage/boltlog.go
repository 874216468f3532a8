package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/host"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/chanlock"
)

// boltLog is the log store "boltdb": every write is one transaction of raft-boltdb, and returns
// when that is durable.
//
// bbolt has no checksums for the references between its pages, and old versions of pages stay in
// the file.  A flipped bit in a reference, or a lost meta page, can therefore yield a log that is
// consistent and lacks its newest entries.  To detect that, boltLog records a lower bound of the
// last index in a file of its own:
//
//	8 bytes  index, big endian
//	4 bytes  CRC-32C of the index
//
// The bound is raised after a commit, without a sync, and is lowered durably before the last entry
// is deleted.  So whichever version survives a power cut is still a lower bound.  A file that is
// missing or torn bounds nothing.
type boltLog struct {
	Backend
	// recent caches the newest entries, by index modulo its length.  raft.LogCache would do, but it
	// flattens the error of a write to text, which hides a full disk.
	recent [cachedEntries]atomic.Pointer[raft.Log]

	mu    chanlock.Mutex // held while entries are written or deleted; guards bound
	bound *os.File
}

// cachedEntries is how many of the newest entries stay in memory, so that replication to followers
// that are in sync does not decode them again.  At most two entries are in flight, and each may
// have more than a megabyte.
const cachedEntries = 8

const boundBytes = 12

// newBoltLog returns the log in store, with its bound in the file at path.
func newBoltLog(path string, store Backend) (*boltLog, error) {
	last, err := store.LastIndex()
	if err != nil {
		return nil, err
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	l := &boltLog{Backend: store, bound: f}
	if err := l.setBound(last); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return l, nil
}

func (l *boltLog) setBound(index uint64) error {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, boundBytes), index)
	_, err := host.WriteAt(l.bound, binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli)), 0)
	return err
}

// checkLastIndex returns [ErrDamaged] if the log ends before the bound that a [boltLog] recorded.
func checkLastIndex(d *Dir, log raft.LogStore) error {
	b, err := os.ReadFile(d.File(lastIndexFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if len(b) < boundBytes || crc32.Checksum(b[:8], castagnoli) != binary.BigEndian.Uint32(b[8:]) {
		return nil
	}
	last, err := log.LastIndex()
	if bound := binary.BigEndian.Uint64(b); err == nil && last < bound {
		return Damaged(d.File(LogFile), fmt.Sprintf("ends with entry %d, and had entry %d", last, bound))
	}
	return err
}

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
	if len(entries) == 0 {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.Backend.StoreLogs(entries); err != nil {
		return err
	}
	for _, e := range entries {
		l.recent[e.Index%cachedEntries].Store(e)
	}
	return l.setBound(entries[len(entries)-1].Index)
}

// DeleteRange implements [raft.LogStore].
func (l *boltLog) DeleteRange(low, high uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	last, err := l.LastIndex()
	if err == nil && high >= last {
		err = errors.Join(l.setBound(0), host.Sync(l.bound))
	}
	if err != nil {
		return err
	}
	for i := range l.recent {
		l.recent[i].Store(nil)
	}
	return l.Backend.DeleteRange(low, high)
}

// Close closes the store.
func (l *boltLog) Close() error { return errors.Join(l.bound.Close(), l.Backend.Close()) }
