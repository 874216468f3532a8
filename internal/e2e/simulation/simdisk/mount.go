package simdisk

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/host"
)

// Mount is a disk as one process sees it.  It implements [host.Disk].
type Mount struct {
	disk *Disk
	dir  string
	open []openInode
	full bool // a write has failed for lack of space
}

var _ host.Disk = (*Mount)(nil)

// WasFull reports whether a write has failed for lack of space.
func (m *Mount) WasFull() bool {
	m.disk.mu.Lock()
	defer m.disk.mu.Unlock()
	return m.full
}

// Space implements [host.Disk].
func (m *Mount) Space() (size, free int64) {
	m.disk.mu.Lock()
	defer m.disk.mu.Unlock()
	for f := range m.disk.faults {
		if f.Low || f.Full {
			return 1 << 40, 0
		}
	}
	return 1 << 40, 1 << 39
}

// WriteAt implements [host.Disk].
func (m *Mount) WriteAt(f *os.File, b []byte, offset int64) (n int, err error) {
	err = m.do(f.Name(), true, func() error {
		o, err := m.lookupFile(f)
		if err == nil {
			err = o.beforeWrite(offset, int64(len(b)))
		}
		if err == nil {
			n, err = f.WriteAt(b, offset)
		}
		return err
	})
	return n, err
}

// Sync implements [host.Disk].
func (m *Mount) Sync(f *os.File) error {
	time.Sleep(m.beginSync(f.Name()))
	return m.do(f.Name(), false, func() error {
		o, err := m.lookupFile(f)
		if err != nil {
			return err
		}
		o.dirty = nil
		if o.isDir {
			o.syncedNames, err = m.list(f.Name())
		}
		return err
	})
}

// Commit implements [host.Disk].
func (m *Mount) Commit(path string) error {
	time.Sleep(m.beginSync(path))
	return m.do(path, true, func() error { return nil })
}

func (m *Mount) faultsLocked(path string) (found []*Fault) {
	for f := range m.disk.faults {
		if m.disk.mount == m && strings.HasPrefix(path, filepath.Join(m.dir, f.Prefix)) {
			found = append(found, f)
		}
	}
	return found
}

// beginSync returns how long a sync takes.
func (m *Mount) beginSync(path string) time.Duration {
	d := m.disk
	d.mu.Lock()
	defer d.mu.Unlock()
	most := d.latency
	for _, f := range m.faultsLocked(path) {
		most += f.Delay
		select {
		case f.Syncs <- struct{}{}:
		default:
		}
	}
	return most - time.Duration(d.random.Int64N(int64(most/2)+1))
}

// do runs an operation under the disk's lock, once the faults allow it.
func (m *Mount) do(path string, needsSpace bool, operation func() error) error {
	d := m.disk
	d.mu.Lock()
	defer d.mu.Unlock()
	for slices.ContainsFunc(m.faultsLocked(path), func(f *Fault) bool { return f.Hang }) {
		changed := d.changed.Channel()
		d.mu.Unlock()
		<-changed
		d.mu.Lock()
	}
	switch {
	case d.mount != m:
		return &fs.PathError{Op: "write", Path: path, Err: syscall.EIO}
	case needsSpace && slices.ContainsFunc(m.faultsLocked(path), func(f *Fault) bool { return f.Full }):
		m.full = true
		return &fs.PathError{Op: "write", Path: path, Err: syscall.ENOSPC}
	}
	return operation()
}
