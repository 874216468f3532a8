package backups

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/atomicfile"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/flock"
)

// Save atomically creates or replaces the file at path with the output of write.  After an error or a
// crash the file is unchanged: the backup goes to a temporary file beside it, which is renamed when
// it is complete, verified and synced.  The writer is an io.Seeker then.
//
// A symbolic link stays, and its target is replaced.  A pipe or a device stays, too, and gets the
// backup as by [Stream].
func Save(path string, write func(io.Writer) error) (Info, error) {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return saveSpecial(path, info.Mode(), write)
	}
	path, err := followLinks(path)
	if err != nil {
		return Info{}, err
	}
	return writeBeside(path, write, os.Rename)
}

// saveSpecial writes to a pipe or a device.  A directory fails to open.
func saveSpecial(path string, mode fs.FileMode, write func(io.Writer) error) (Info, error) {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return Info{}, err
	}
	info, err := Stream(f, write)
	if isDisk := mode.Type() == fs.ModeDevice; isDisk && err == nil {
		err = f.Sync()
	}
	return info, errors.Join(err, f.Close())
}

// maxLinks is how many symbolic links may follow each other, as on Linux.
const maxLinks = 40

// followLinks returns the file that path stands for.  Unlike with [filepath.EvalSymlinks], that
// file need not exist.
func followLinks(path string) (string, error) {
	for range maxLinks {
		target, err := os.Readlink(path)
		if err != nil {
			return path, nil // no link; creating the file reports any other error
		}
		if !filepath.IsAbs(target) {
			dir, _ := filepath.Split(path) // not cleaned: ".." after a link is not lexical
			target = dir + target
		}
		path = target
	}
	return "", &fs.PathError{Op: "open", Path: path, Err: errors.New("too many levels of symbolic links")}
}

// writeBeside writes a temporary file beside path, and calls rename when it is a sound backup.
func writeBeside(path string, write func(io.Writer) error, rename func(from, to string) error) (info Info, err error) {
	dir, name := filepath.Split(path)
	dir += "."
	f, err := os.CreateTemp(dir, name+".*.tmp")
	if err != nil {
		return info, err
	}
	// The lock keeps a [Saver] from removing the file.  A file system without locks still gets its backup.
	_ = flock.Lock(f)
	if err = write(f); err == nil {
		err = f.Sync()
	}
	if err == nil {
		var c contents
		c, err = check(f)
		info = c.Info
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = rename(f.Name(), path)
	}
	if err != nil {
		return info, errors.Join(err, os.Remove(f.Name()))
	}
	return info, atomicfile.SyncDir(dir)
}

// renameIfAbsent is [os.Rename], but fails with [fs.ErrExist] instead of replacing a file.
func renameIfAbsent(from, to string) error {
	if os.Link(from, to) == nil {
		return os.Remove(from)
	}
	if _, err := os.Lstat(to); err == nil {
		return fs.ErrExist
	}
	return os.Rename(from, to) // the file system has no hard links
}

// Stream copies the output of write to w, and verifies it on the way, in bounded memory and without a
// temporary file.  After an error w may have a part of the backup, which [Read] and [Restore] refuse.
func Stream(w io.Writer, write func(io.Writer) error) (Info, error) {
	t := &tap{w: w, sum: sha256.New()}
	if err := write(t); err != nil {
		return Info{}, err
	}
	c, err := checkParts(t, t.size, func() ([]byte, error) {
		t.sum.Write(t.tail[:len(t.tail)-sha256.Size])
		return t.sum.Sum(nil), nil
	})
	return c.Info, err
}

// tailBytes is the minimum length of the tail that a tap keeps.  That holds the trailer and a list of
// tens of thousands of lost segments.
const tailBytes = 4 << 20

// tap is a writer that keeps what [checkParts] needs of a backup: both ends, and the checksum.
type tap struct {
	w          io.Writer
	size       int64
	head, tail []byte
	sum        hash.Hash // hash of all bytes before tail
}

// Write implements io.Writer.
func (t *tap) Write(b []byte) (int, error) {
	n, err := t.w.Write(b)
	t.size += int64(n)
	t.head = append(t.head, b[:min(n, backupHeader-len(t.head))]...)
	t.tail = append(t.tail, b[:n]...)
	if len(t.tail) > 2*tailBytes {
		cut := len(t.tail) - tailBytes
		t.sum.Write(t.tail[:cut])
		t.tail = append(t.tail[:0], t.tail[cut:]...)
	}
	return n, err
}

// ReadAt implements io.ReaderAt for the header and the tail.
func (t *tap) ReadAt(b []byte, offset int64) (n int, err error) {
	switch start := t.size - int64(len(t.tail)); {
	case offset >= start:
		n = copy(b, t.tail[offset-start:])
	case offset == 0:
		n = copy(b, t.head)
	default:
		return 0, fmt.Errorf("the list of lost events has more than %d bytes: save this backup to a regular file", tailBytes)
	}
	if n < len(b) {
		return n, io.EOF
	}
	return n, nil
}
