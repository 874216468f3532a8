package storage

import (
	"context"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/wal"
)

const (
	spaceInterval = 5 * time.Second // how often the free space is checked
	spaceShort    = 10              // a disk is short of room when less than 1/spaceShort of it is free
)

// scanShare bounds the scanning of a [DirSize] to 1/scanShare of the time.
const scanShare = 100

// DirSize measures a directory, which may have thousands of files.
type DirSize struct {
	Path string

	mu   sync.Mutex // guards what follows
	size int64
	next time.Time // when the cached size expires
}

// Size returns the total size of the files.  It caches the result for scanShare times the duration of
// the scan.
func (d *DirSize) Size() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	if began := time.Now(); !began.Before(d.next) {
		d.size = sizeOf(d.Path)
		d.next = time.Now().Add(scanShare * time.Since(began))
	}
	return d.size
}

// sizeOf returns the size of all files in a directory.  Files that vanish meanwhile, as old
// snapshots do, do not count.
func sizeOf(path string) (size int64) {
	// The function never returns an error, and so the walk does not either.
	_ = filepath.WalkDir(path, func(_ string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return nil
		}
		if info, err := d.Info(); err == nil {
			size += info.Size()
		}
		return nil
	})
	return size
}

// WatchSpace logs a warning when the disk is nearly full, and again each time that the free space
// has halved, until ctx ends.  A node that cannot write its log stops, and then it is too late for
// a metric.
func WatchSpace(ctx context.Context, log *slog.Logger, space func() (size, free int64, err error)) {
	warned := int64(-1) // free bytes at the last warning; negative if there was none
	tick := time.NewTicker(spaceInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		size, free, err := space()
		isShort := free < size/spaceShort
		switch {
		case err != nil: // the next write will reveal a broken disk
		case !isShort && warned >= 0:
			warned = -1
			log.Info("cluster: the disk of the data directory has room again",
				"free_bytes", free, "size_bytes", size)
		case isShort && (warned < 0 || 2*free < warned):
			warned = free
			log.Warn("cluster: the disk of the data directory is almost full, and the node stops when it is: make room",
				"free_bytes", free, "size_bytes", size)
		}
	}
}

// A disk is too full for events when less than a tenth of it is free, and less than MaxReserve.  The
// log, snapshots and the registry need that.
const (
	reserveShare = 10
	MaxReserve   = 1 << 30
)

// Reserve returns the free space that a disk of the given size needs to accept events.
func Reserve(size int64) int64 { return min(size/reserveShare, MaxReserve) }

// Growth returns how much more room a node may need for its log and its next snapshot, given the sizes
// of the log's files and of the state.
func Growth(log, state int64) int64 {
	const step = 16 << 20 // bbolt grows its file in steps of this size
	return max(longestLog(state)-log, 0) + step + state
}

// longestLog returns how large the log's files get.  Entries keep coming while a snapshot is written,
// and bbolt does not fill its pages.
func longestLog(state int64) int64 {
	return 2*max(SnapshotBytes, state) + trailingBytes + trailingEvents
}

// Growth is the function [Growth] for this log.  The journal cannot use the free pages of raft.db, of
// which a directory that had the other store has many.  So raft.db counts only for the journal's overflow.
func (s *Log) Growth(state int64) int64 {
	usable := LogBytes(s.Path)
	if info, err := os.Stat(s.Path); err == nil && s.Kind == WAL {
		overflow := longestLog(state) - wal.MaxBytes
		usable -= max(info.Size()-overflow, 0)
	}
	return Growth(usable, state)
}

// LogBytes returns the size of the log at path, with the files of its journal.
func LogBytes(path string) (total int64) {
	files, _ := os.ReadDir(filepath.Dir(path)) // too small a result only makes the reserve larger
	for _, file := range files {
		if info, err := file.Info(); err == nil && strings.HasPrefix(file.Name(), filepath.Base(path)) {
			total += info.Size()
		}
	}
	return total
}
