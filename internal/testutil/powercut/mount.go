package main

import (
	"context"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
)

// node is an inode as the kernel sees it.
type node struct {
	fs.Inode
	disk *disk
	i    *inode
}

// mount makes the disk's files appear in a directory.
func mount(d *disk, path string) error {
	forever := time.Hour // only the kernel changes the disk
	_, err := fs.Mount(path, &node{disk: d, i: d.root}, &fs.Options{
		EntryTimeout: &forever, AttrTimeout: &forever,
		MountOptions: fuse.MountOptions{DirectMountStrict: true, FsName: "powercut", Name: "powercut"},
	})
	return err
}

var _ = interface {
	fs.NodeGetattrer
	fs.NodeSetattrer
	fs.NodeStatfser
	fs.NodeOpener
	fs.NodeReader
	fs.NodeWriter
	fs.NodeFsyncer
	fs.NodeLookuper
	fs.NodeReaddirer
	fs.NodeCreater
	fs.NodeMkdirer
	fs.NodeLinker
	fs.NodeUnlinker
	fs.NodeRmdirer
	fs.NodeRenamer
}(&node{})

func (i *inode) attributes(out *fuse.Attr) {
	out.Mode, out.Size, out.Nlink = i.mode, uint64(len(i.data)), 1
}

func (n *node) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	return n.disk.use(func() syscall.Errno {
		n.i.attributes(&out.Attr)
		return 0
	})
}

func (n *node) Setattr(_ context.Context, _ fs.FileHandle, in *fuse.SetAttrIn, out *fuse.AttrOut) syscall.Errno {
	return n.disk.use(func() syscall.Errno {
		if size, ok := in.GetSize(); ok {
			n.i.write(write{at: int64(size)})
		}
		if mode, ok := in.GetMode(); ok {
			n.i.mode = n.i.mode&syscall.S_IFMT | mode&^syscall.S_IFMT
		}
		n.i.attributes(&out.Attr)
		return 0
	})
}

// Statfs says that there is room.
func (n *node) Statfs(_ context.Context, out *fuse.StatfsOut) syscall.Errno {
	out.Bsize, out.Frsize, out.NameLen = 4096, 4096, 255
	out.Blocks, out.Bfree, out.Bavail = 1<<20, 1<<20, 1<<20
	return 0
}

func (n *node) Open(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) {
	return nil, fuse.FOPEN_KEEP_CACHE, 0
}

func (n *node) Read(_ context.Context, _ fs.FileHandle, dest []byte, at int64) (fuse.ReadResult, syscall.Errno) {
	read := 0
	errno := n.disk.use(func() syscall.Errno {
		if at < int64(len(n.i.data)) {
			read = copy(dest, n.i.data[at:])
		}
		return 0
	})
	return fuse.ReadResultData(dest[:read]), errno
}

func (n *node) Write(_ context.Context, _ fs.FileHandle, data []byte, at int64) (uint32, syscall.Errno) {
	if n.disk.isFull.Load() {
		return 0, syscall.ENOSPC
	}
	return uint32(len(data)), n.disk.use(func() syscall.Errno {
		n.i.write(write{at, append([]byte{}, data...)})
		return 0
	})
}

func (n *node) Fsync(context.Context, fs.FileHandle, uint32) syscall.Errno {
	if n.disk.hangs.Load() {
		<-n.disk.dead
	}
	return n.disk.use(func() syscall.Errno {
		if n.i.names != nil {
			n.disk.syncDir(n.i)
		} else {
			n.i.sync()
		}
		return 0
	})
}

func (n *node) Lookup(ctx context.Context, name string, out *fuse.EntryOut) (child *fs.Inode, errno syscall.Errno) {
	errno = n.disk.use(func() syscall.Errno {
		i := n.i.names[name]
		if i == nil {
			return syscall.ENOENT
		}
		child = n.child(ctx, i, out)
		return 0
	})
	return child, errno
}

func (n *node) child(ctx context.Context, i *inode, out *fuse.EntryOut) *fs.Inode {
	i.attributes(&out.Attr)
	return n.NewInode(ctx, &node{disk: n.disk, i: i}, fs.StableAttr{Mode: i.mode & syscall.S_IFMT, Ino: i.number})
}

func (n *node) Readdir(context.Context) (fs.DirStream, syscall.Errno) {
	var list []fuse.DirEntry
	errno := n.disk.use(func() syscall.Errno {
		for name, i := range n.i.names {
			list = append(list, fuse.DirEntry{Name: name, Mode: i.mode, Ino: i.number})
		}
		return 0
	})
	return fs.NewListDirStream(list), errno
}

// make creates a file or a directory.
func (n *node) make(ctx context.Context, name string, mode uint32, out *fuse.EntryOut) (child *fs.Inode, errno syscall.Errno) {
	errno = n.disk.use(func() syscall.Errno {
		if n.i.names[name] != nil {
			return syscall.EEXIST
		}
		i := n.disk.create(mode)
		n.disk.change(link{n.i, name, i})
		child = n.child(ctx, i, out)
		return 0
	})
	return child, errno
}

func (n *node) Create(ctx context.Context, name string, _, mode uint32, out *fuse.EntryOut) (*fs.Inode, fs.FileHandle, uint32, syscall.Errno) {
	child, errno := n.make(ctx, name, syscall.S_IFREG|mode, out)
	return child, nil, fuse.FOPEN_KEEP_CACHE, errno
}

func (n *node) Mkdir(ctx context.Context, name string, mode uint32, out *fuse.EntryOut) (*fs.Inode, syscall.Errno) {
	return n.make(ctx, name, syscall.S_IFDIR|mode, out)
}

func (n *node) Link(ctx context.Context, target fs.InodeEmbedder, name string, out *fuse.EntryOut) (child *fs.Inode, errno syscall.Errno) {
	errno = n.disk.use(func() syscall.Errno {
		i := target.(*node).i
		n.disk.change(link{n.i, name, i})
		child = n.child(ctx, i, out)
		return 0
	})
	return child, errno
}

func (n *node) Unlink(_ context.Context, name string) syscall.Errno {
	return n.disk.use(func() syscall.Errno {
		if len(n.i.names[name].names) > 0 {
			return syscall.ENOTEMPTY
		}
		n.disk.change(link{n.i, name, nil})
		return 0
	})
}

func (n *node) Rmdir(ctx context.Context, name string) syscall.Errno { return n.Unlink(ctx, name) }

func (n *node) Rename(_ context.Context, name string, parent fs.InodeEmbedder, newName string, flags uint32) syscall.Errno {
	return n.disk.use(func() syscall.Errno {
		to := parent.(*node).i
		switch old := to.names[newName]; {
		case flags != 0:
			return syscall.EINVAL
		case old != nil && len(old.names) > 0:
			return syscall.ENOTEMPTY
		}
		n.disk.change(link{to, newName, n.i.names[name]}, link{n.i, name, nil})
		return 0
	})
}
