package simdisk

import (
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
)

// sector is the unit that a disk writes atomically.
const sector = 512

// syncedByRaft is the directory that raft's snapshot store syncs itself.
const syncedByRaft = "snapshots"

// inode is a file or a directory.  Its data and names are those at the latest Unmount.
type inode struct {
	isDir              bool
	names, syncedNames map[string]*inode

	data       []byte
	dirty      map[int64][]byte // the synced content of sectors that were written since, by offset; nil if none
	syncedSize int64            // valid if there are dirty sectors
}

// cutPower rolls back the unsynced changes, in and below n, for which isLost returns true.
func (n *inode) cutPower(isLost func() bool) {
	for at, synced := range n.dirty {
		if size := int64(len(n.data)); at < size && isLost() {
			clear(n.data[at:min(at+sector, size)])
			copy(n.data[at:], synced)
		}
	}
	if n.dirty != nil && isLost() {
		n.data = n.data[:min(n.syncedSize, int64(len(n.data)))]
	}
	kept := map[string]*inode{}
	maps.Copy(kept, n.names)
	maps.Copy(kept, n.syncedNames)
	for name := range kept {
		child := n.names[name]
		if isLost() {
			child = n.syncedNames[name]
		}
		kept[name] = child
		if child == nil {
			delete(kept, name)
			continue
		}
		if name == syncedByRaft {
			child.syncedNames = child.names
		}
		child.cutPower(isLost)
	}
	// A rename is atomic: if both names have survived, the old one goes.
	current := slices.Collect(maps.Keys(n.names))
	maps.DeleteFunc(kept, func(name string, child *inode) bool {
		return n.names[name] != child && slices.ContainsFunc(current, func(now string) bool { return now != name && kept[now] == child })
	})
	n.names, n.syncedNames, n.dirty = kept, kept, nil
}

// openInode is an inode with its real file.  That stays open, so that a power cut can bring it back
// after it was deleted, and so that no other file gets its identity.
type openInode struct {
	*inode
	file *os.File
	info fs.FileInfo
}

// beforeWrite saves what a write is about to replace.
func (o openInode) beforeWrite(offset, length int64) error {
	if o.dirty == nil {
		o.dirty, o.syncedSize = map[int64][]byte{}, o.info.Size()
	}
	first := offset - offset%sector
	old := make([]byte, max(0, min(offset+length+sector, o.syncedSize)-first))
	if _, err := o.file.ReadAt(old, first); err != nil && err != io.EOF {
		return err
	}
	for at := first; at < offset+length; at += sector {
		n := min(sector, len(old))
		if _, ok := o.dirty[at]; !ok {
			o.dirty[at] = old[:n]
		}
		old = old[n:]
	}
	return nil
}

func (m *Mount) lookupFile(f *os.File) (openInode, error) {
	info, err := f.Stat()
	if err != nil {
		return openInode{}, err
	}
	return m.lookup(f.Name(), info)
}

// lookup returns the inode of a real file, which is a new one if the process has created the file.
func (m *Mount) lookup(path string, info fs.FileInfo) (openInode, error) {
	if i := slices.IndexFunc(m.open, func(o openInode) bool { return os.SameFile(o.info, info) }); i >= 0 {
		m.open[i].info = info
		return m.open[i], nil
	}
	return m.bind(&inode{isDir: info.IsDir()}, path)
}

func (m *Mount) bind(n *inode, path string) (openInode, error) {
	f, err := os.Open(path)
	if err != nil {
		return openInode{}, err
	}
	info, err := f.Stat()
	m.open = append(m.open, openInode{n, f, info})
	return m.open[len(m.open)-1], err
}

// list returns the entries of a real directory, less those that are being deleted.
func (m *Mount) list(dir string) (map[string]*inode, error) {
	entries, err := os.ReadDir(dir)
	names := map[string]*inode{}
	for _, e := range entries {
		var o openInode
		info, err := e.Info()
		if err == nil {
			o, err = m.lookup(filepath.Join(dir, e.Name()), info)
		}
		if err == nil {
			names[e.Name()] = o.inode
		} else if !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	return names, err
}

// unpack creates the real file or directory of n.
func (m *Mount) unpack(n *inode, path string) (err error) {
	if n.isDir {
		err = os.Mkdir(path, 0o700)
	} else {
		err = os.WriteFile(path, n.data, 0o600)
	}
	if err == nil {
		_, err = m.bind(n, path)
	}
	for name, child := range n.names {
		err = errors.Join(err, m.unpack(child, filepath.Join(path, name)))
	}
	return err
}

// pack reads all real files into their inodes, and closes them.
func (m *Mount) pack() error {
	err := m.packNames(m.disk.root, m.dir)
	for _, o := range m.open {
		if !o.isDir {
			err = errors.Join(err, o.load())
		}
		o.file.Close()
	}
	return err
}

func (m *Mount) packNames(n *inode, dir string) (err error) {
	n.names, err = m.list(dir)
	for name, child := range n.names {
		if child.isDir {
			err = errors.Join(err, m.packNames(child, filepath.Join(dir, name)))
		}
	}
	return err
}

func (o openInode) load() error {
	info, err := o.file.Stat()
	if err == nil {
		o.data = make([]byte, info.Size())
		_, err = o.file.ReadAt(o.data, 0)
	}
	return err
}
