//go:build unix && !linux

package storage

import "syscall"

// blockSize returns the unit in which a file system counts its blocks.
func blockSize(s *syscall.Statfs_t) int64 { return int64(s.Bsize) }
