package main

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
)

// disk is a file system in memory that knows what of it a power cut may leave.
//
// POSIX promises nothing about what was not synced, and neither does disk: of a file each sector is
// as it was at some moment since the last fsync, and so is the file's length.  A name that was
// made, changed or removed is only certain after an fsync of its directory.
type disk struct {
	root *inode
	dead chan struct{} // closed when a power cut has ended the processes

	hangs, isFull atomic.Bool

	mu      sync.Mutex // guards what follows, and all inodes
	last    uint64     // number of the newest inode
	changes []change   // unsynced directory changes, in order
	isOff   bool
}

// inode is a file or a directory.  What is synced is as it was at the last fsync.
type inode struct {
	number uint64
	mode   uint32

	names, syncedNames map[string]*inode // the entries, if this is a directory

	data, synced []byte // the content, if this is a file
	writes       []write
}

// write is one that was not synced.  With data it puts that at an offset, without any it makes the
// file end there.
type write struct {
	at   int64
	data []byte
}

// change is one that directories see as a whole or not at all.
type change []link

// link makes a name in a directory lead to an inode, or to nothing.
type link struct {
	dir  *inode
	name string
	to   *inode
}

func newDisk() *disk {
	d := &disk{dead: make(chan struct{})}
	d.root = d.create(syscall.S_IFDIR | 0o755)
	return d
}

func (d *disk) create(mode uint32) *inode {
	d.last++
	i := &inode{number: d.last, mode: mode}
	if mode&syscall.S_IFMT == syscall.S_IFDIR {
		i.names, i.syncedNames = map[string]*inode{}, map[string]*inode{}
	}
	return i
}

// use runs f, unless the power is off.  Then it returns when that has ended the processes, as
// nobody gets an answer from a machine without power.
func (d *disk) use(f func() syscall.Errno) syscall.Errno {
	d.mu.Lock()
	if d.isOff {
		d.mu.Unlock()
		<-d.dead
		return syscall.EIO
	}
	defer d.mu.Unlock()
	return f()
}

// inject begins a fault that lasts until the power is cut, and reports whether there is one of that name.
func (d *disk) inject(fault string) bool {
	switch fault {
	case "hang":
		d.hangs.Store(true)
	case "fill":
		d.isFull.Store(true)
	default:
		return false
	}
	return true
}

// change changes directories.
func (d *disk) change(links ...link) {
	for _, l := range links {
		l.set(l.dir.names)
	}
	d.changes = append(d.changes, links)
}

func (l link) set(names map[string]*inode) {
	if l.to == nil {
		delete(names, l.name)
	} else {
		names[l.name] = l.to
	}
}

func (c change) sync() {
	for _, l := range c {
		l.set(l.dir.syncedNames)
	}
}

// syncDir makes the changes of a directory certain, and what other directories must have for that.
func (d *disk) syncDir(dir *inode) {
	dirs := map[*inode]bool{dir: true}
	var due []change
	for i, c := range slices.Backward(d.changes) {
		if slices.ContainsFunc(c, func(l link) bool { return dirs[l.dir] }) {
			for _, l := range c {
				dirs[l.dir] = true
			}
			due = append(due, c)
			d.changes = slices.Delete(d.changes, i, i+1)
		}
	}
	for _, c := range slices.Backward(due) {
		c.sync()
	}
}

func (i *inode) write(w write) {
	i.writes = append(i.writes, w)
	i.data = w.apply(i.data)
}

func (i *inode) sync() {
	for _, w := range i.writes {
		i.synced = w.apply(i.synced)
	}
	i.writes = nil
}

// end returns the length of a file after the write, given that before.
func (w write) end(size int64) int64 {
	if w.data == nil {
		return w.at
	}
	return max(size, w.at+int64(len(w.data)))
}

func (w write) apply(b []byte) []byte {
	b = resize(b, w.end(int64(len(b))))
	copy(b[w.at:], w.data)
	return b
}

// resize cuts a file off, or fills it up with zeros.
func resize(b []byte, size int64) []byte {
	if n := int64(len(b)); size > n {
		return append(b, make([]byte, size-n)...)
	}
	clear(b[size:]) // it may grow again
	return b[:size]
}

// cut switches the power off, and returns what is left when it is on again.  Kill ends all
// processes that use the disk.
func (d *disk) cut(random *rand.Rand, kill func()) (left *disk, lost string) {
	d.mu.Lock()
	d.isOff = true
	left, lost = d.survivor(random)
	d.mu.Unlock()
	kill()
	close(d.dead)
	return left, lost
}

// fate is how much of what was not synced a power cut leaves: nothing, everything, or something.
type fate int

const (
	nothing fate = iota
	everything
	fates = 4 // something is as likely as the other two
)

// moment returns one since the last fsync, after which there were n steps.
func (f fate) moment(random *rand.Rand, n int) int {
	switch f {
	case nothing:
		return 0
	case everything:
		return n
	}
	return random.IntN(n + 1)
}

func (d *disk) survivor(random *rand.Rand) (left *disk, lost string) {
	switch f := fate(random.IntN(fates)); f {
	case nothing, everything:
		for _, c := range d.changes[:f.moment(random, len(d.changes))] {
			c.sync()
		}
	default:
		for _, c := range d.changes {
			if random.IntN(2) == 0 {
				c.sync()
			}
		}
	}
	left = &disk{last: d.last, dead: make(chan struct{})}
	files, writes := 0, 0
	copies := map[*inode]*inode{} // a file may have several names
	var keep func(*inode) *inode
	keep = func(i *inode) *inode {
		if c := copies[i]; c != nil {
			return c
		}
		c := &inode{number: i.number, mode: i.mode}
		copies[i] = c
		if i.names == nil {
			if len(i.writes) > 0 {
				files, writes = files+1, writes+len(i.writes)
			}
			c.data = i.survivor(random)
			c.synced = bytes.Clone(c.data)
			return c
		}
		c.names = map[string]*inode{}
		for _, name := range slices.Sorted(maps.Keys(i.syncedNames)) { // the order counts, since it uses up random
			c.names[name] = keep(i.syncedNames[name])
		}
		c.syncedNames = maps.Clone(c.names)
		return c
	}
	left.root = keep(d.root)
	return left, fmt.Sprintf("%d writes of %d files and %d changes of directories were not synced", writes, files, len(d.changes))
}

// survivor returns what is left of a file.
func (i *inode) survivor(random *rand.Rand) []byte {
	f := fate(random.IntN(fates))
	sector := int64(512 << (3 * random.IntN(2))) // 512 or 4096 bytes
	length, size := int64(len(i.synced)), int64(len(i.synced))
	most := size
	for n, until := 0, f.moment(random, len(i.writes)); n < len(i.writes); n++ {
		size = i.writes[n].end(size)
		most = max(most, size)
		if n < until {
			length = size
		}
	}
	b := resize(bytes.Clone(i.synced), most)
	moments := map[int64]int{} // how many writes each sector has seen
	for n, w := range i.writes {
		data := w.data
		if data == nil {
			data = make([]byte, most-w.at)
		}
		for at := w.at; len(data) > 0; {
			s := at / sector
			if _, known := moments[s]; !known {
				moments[s] = f.moment(random, len(i.writes))
			}
			part := min(int64(len(data)), (s+1)*sector-at)
			if n < moments[s] {
				copy(b[at:], data[:part])
			}
			at, data = at+part, data[part:]
		}
	}
	return resize(b, length)
}
