package storage

import (
	"cmp"
	"syscall"
)

// blockSize returns the unit in which a file system counts its blocks.  On Linux, Bsize is only the size
// that it prefers for transfers.  That is 256 times as much on the mounts of Docker Desktop.
func blockSize(s *syscall.Statfs_t) int64 { return cmp.Or(int64(s.Frsize), int64(s.Bsize)) }
