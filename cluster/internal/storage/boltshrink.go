package storage

import (
	"errors"
	"io/fs"
	"os"
	"time"

	"go.etcd.io/bbolt"
)

// ShrinkAbove is the free space, in bytes, below which a file is never shrunk.
const ShrinkAbove = 16 << 20

// shrinkBolt replaces a file by a smaller one with the same data, if more than ShrinkAbove and more
// than half of it is free: bbolt never shrinks its file.  The new file takes the place of the old one
// when it is on disk, so a crash leaves one of the two.  The caller syncs the directory.
func shrinkBolt(path string, free int64) (err error) {
	copied := path + ".new"
	if err := os.Remove(copied); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	info, err := os.Stat(path)
	if err != nil || free < ShrinkAbove || free < info.Size()/2 {
		return err
	}
	from, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true, Timeout: time.Second})
	if err != nil {
		return err
	}
	defer from.Close()
	to, err := bbolt.Open(copied, 0o600, &bbolt.Options{NoSync: true, NoFreelistSync: true})
	if err != nil {
		return err
	}
	// Windows cannot replace an open file.
	if err := errors.Join(bbolt.Compact(to, from, 1<<20), to.Sync(), to.Close(), from.Close()); err != nil {
		return errors.Join(err, os.Remove(copied))
	}
	return os.Rename(copied, path)
}
