// Package atomicfile writes files atomically and durably, so that they survive a power cut.
package atomicfile

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/host"
)

// WriteFile replaces a file.  After a crash there is either the old file or the new one, and never
// a part of one.
func WriteFile(path string, b []byte) error {
	temp := path + ".tmp"
	f, err := os.OpenFile(temp, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	if _, err = host.WriteAt(f, b, 0); err == nil {
		err = host.Sync(f)
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = os.Rename(temp, path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(temp))
	}
	return SyncDir(filepath.Dir(path))
}

// SyncDir makes the names in a directory durable.  Windows refuses to sync a directory, and writes
// changes of names to a journal of its own.
func SyncDir(path string) error {
	if runtime.GOOS == "windows" {
		return nil
	}
	d, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(host.Sync(d), d.Close())
}
