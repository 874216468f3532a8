// Package host is the seam between a node and its machine: the network, the disk and the wall clock.
// Outside of internal/e2e/simulation every machine is the operating system.
//
// A simulated machine is found by path, like a mounted file system.  This needs a process-wide
// table, but it keeps the seam out of the public API, and code that has a file needs no extra
// parameter.
package host

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"
)

// Simulated is a machine in a simulation.
type Simulated struct {
	Listen func(ctx context.Context, address string) (net.Listener, error)
	Dial   func(ctx context.Context, network, address string) (net.Conn, error)
	Now    func() time.Time // the wall clock
	Disk   Disk

	// These replace raft's settings of the same names, so that a short run has many snapshots.
	SnapshotInterval                time.Duration
	SnapshotThreshold, TrailingLogs uint64
}

// Disk injects faults above real files, and tracks which of their bytes and names are durable.
type Disk interface {
	WriteAt(f *os.File, b []byte, offset int64) (int, error)
	// Sync makes the content of a file, or the names in a directory, durable.
	Sync(f *os.File) error
	// Commit is called before each transaction of a library that writes and syncs the file at path
	// by itself.
	Commit(path string) error
	// Space returns the size of the disk and its free bytes.
	Space() (size, free int64)
}

var (
	mounts    sync.Map    // directory → *Simulated
	simulates atomic.Bool // spares real nodes the lookups in mounts
)

// Mount puts dir on the machine m, along with the node that has its data there.  dir must be a clean
// path.
func Mount(dir string, m *Simulated) (unmount func()) {
	simulates.Store(true)
	mounts.Store(dir, m)
	return func() { mounts.Delete(dir) }
}

// Of returns the simulated machine that path belongs to, or nil.
func Of(path string) *Simulated {
	if !simulates.Load() {
		return nil
	}
	for child := ""; path != child; child, path = path, filepath.Dir(path) {
		if m, ok := mounts.Load(path); ok {
			return m.(*Simulated)
		}
	}
	return nil
}

type contextKey struct{}

// With puts a server, which has no data directory, on a simulated machine.
func With(ctx context.Context, m *Simulated) context.Context {
	return context.WithValue(ctx, contextKey{}, m)
}

// From returns the machine of [With], or nil.
func From(ctx context.Context) *Simulated {
	m, _ := ctx.Value(contextKey{}).(*Simulated)
	return m
}

// WriteAt is f.WriteAt for a file in a data directory.
func WriteAt(f *os.File, b []byte, offset int64) (int, error) {
	if m := Of(f.Name()); m != nil {
		return m.Disk.WriteAt(f, b, offset)
	}
	return f.WriteAt(b, offset)
}

// Sync is f.Sync for a file or directory in a data directory.
func Sync(f *os.File) error {
	if m := Of(f.Name()); m != nil {
		return m.Disk.Sync(f)
	}
	return f.Sync()
}

// SyncData is [Sync] without the metadata that reading the file does not need, such as its times.
func SyncData(f *os.File) error {
	if m := Of(f.Name()); m != nil {
		return m.Disk.Sync(f)
	}
	return syncData(f)
}
