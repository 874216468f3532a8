// Package simdisk is a disk with faults, for a bubble of testing/synctest.  Its files are real, and it
// tracks which of their sectors and names a power cut may lose.
//
// It sees what goes through package host.  All else is durable at once: the content that bbolt and
// raft's snapshot store write and sync themselves, and the truncation of a file.
package simdisk

import (
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/notify"
)

// Disk outlives the processes that use it, one at a time.  It is safe for concurrent use.
type Disk struct {
	t       testing.TB
	latency time.Duration

	mu      sync.Mutex // guards what follows, and all inodes
	random  *rand.Rand
	root    *inode
	mount   *Mount // nil between two processes
	faults  map[*Fault]bool
	changed notify.Broadcast // wakes operations that hang
}

// New returns an empty disk, on which a sync takes between half of latency and all of it.
func New(t testing.TB, seed uint64, latency time.Duration) *Disk {
	return &Disk{t: t, latency: latency, random: rand.New(rand.NewPCG(seed, 0)), root: &inode{isDir: true}, faults: map[*Fault]bool{}}
}

// Fault affects the files whose path on the disk begins with Prefix.
type Fault struct {
	Prefix string
	Delay  time.Duration // the most time that the fault adds to each sync
	Hang   bool          // writes and syncs wait until the fault ends
	Low    bool          // the disk reports that it is nearly full
	Full   bool          // writes fail
	// Syncs gets a value when a sync begins, if somebody is receiving.
	Syncs chan<- struct{}
}

// Inject applies a fault until heal is called.  Faults may overlap.
func (d *Disk) Inject(f Fault) (heal func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.faults[&f] = true
	return func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		delete(d.faults, &f)
		d.changed.Wake()
	}
}

// Mount writes the disk's files to dir, which must not exist, for the next process.
func (d *Disk) Mount(dir string) *Mount {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mount = &Mount{disk: d, dir: dir}
	d.must(d.mount.unpack(d.root, dir))
	return d.mount
}

// Unmount takes the files as they are, as the end of a process does: what it has not synced stays
// in the page cache.  Whatever the process does afterwards fails or has no effect.  It must be
// blocked now, see [testing/synctest.Wait].  disconnect is called before the process can notice.
func (d *Disk) Unmount(disconnect func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.must(d.mount.pack())
	d.mount = nil
	disconnect()
	d.changed.Wake()
}

// CutPower loses all that was not synced, or a random half of it.  The disk must not be mounted.
func (d *Disk) CutPower() {
	d.mu.Lock()
	defer d.mu.Unlock()
	all := d.random.IntN(2) == 0
	d.root.cutPower(func() bool { return all || d.random.IntN(2) == 0 })
}

// Erase empties the disk, which must not be mounted.
func (d *Disk) Erase() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.root = &inode{isDir: true}
}

func (d *Disk) must(err error) {
	if err != nil {
		d.t.Errorf("simdisk: %v", err)
	}
}
