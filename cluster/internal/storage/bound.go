package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/host"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/chanlock"
)

// boundedLog records a lower bound of a log's last index, because neither store can tell by itself
// that it has lost its newest entries.  To the journal, damage at its end looks like a write that a
// crash has interrupted.  In bbolt, a flipped bit in a reference or a lost meta page can lead to an
// old version of the log, which is consistent.  The bound has a file of its own:
//
//	8 bytes  index, big endian
//	4 bytes  CRC-32C of the index
//
// The bound is raised without a sync, but only after the entries are durable.  It is lowered durably
// before the last entry is deleted.  So whichever version survives a power cut is still a lower bound.
// A file that is missing or torn bounds nothing.
//
// Stored data: releases up to 0.10 remove the file when they open a journal, so they leave no stale bound.
type boundedLog struct {
	Backend

	deleting chanlock.Mutex // held while entries are deleted; taken before mu
	mu       chanlock.Mutex // held while the end of the log changes; guards bound
	bound    *os.File
}

const boundBytes = 12

// newBoundedLog returns the log in store, whose entries must be durable, with its bound in the file
// at path.
func newBoundedLog(path string, store Backend) (*boundedLog, error) {
	last, err := store.LastIndex()
	if err != nil {
		return nil, err
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	l := &boundedLog{Backend: store, bound: f}
	if err := l.setBound(last); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return l, nil
}

func (l *boundedLog) setBound(index uint64) error {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, boundBytes), index)
	_, err := host.WriteAt(l.bound, binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli)), 0)
	return err
}

// checkLastIndex returns [ErrDamaged] if the log ends before the bound that a [boundedLog] recorded.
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
		return Damaged(d.File(LogFile), fmt.Sprintf("the log, including any journal, ends with entry %d, and had entry %d", last, bound))
	}
	return err
}

// StoreLog implements [raft.LogStore].
func (l *boundedLog) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs implements [raft.LogStore].
func (l *boundedLog) StoreLogs(entries []*raft.Log) error {
	if len(entries) == 0 {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.Backend.StoreLogs(entries); err != nil {
		return err
	}
	return l.setBound(entries[len(entries)-1].Index)
}

// DeleteRange implements [raft.LogStore].  Appends do not wait here for the deletion of a prefix.
func (l *boundedLog) DeleteRange(low, high uint64) error {
	l.deleting.Lock()
	defer l.deleting.Unlock()
	last, err := l.LastIndex()
	if err != nil {
		return err
	}
	if high >= last {
		l.mu.Lock()
		defer l.mu.Unlock()
		if err := errors.Join(l.setBound(0), host.Sync(l.bound)); err != nil {
			return err
		}
	}
	return l.Backend.DeleteRange(low, high)
}

// Close closes the store.  It syncs the bound, which is then exact even after a power cut.
func (l *boundedLog) Close() error {
	return errors.Join(host.Sync(l.bound), l.bound.Close(), l.Backend.Close())
}
