//go:build unix

package storage

import "syscall"

// DiskSpace returns the size of the file system that path is on, and how much of it a process
// without privileges can still take.
func DiskSpace(path string) (size, free int64, err error) {
	var s syscall.Statfs_t
	if err := syscall.Statfs(path, &s); err != nil {
		return 0, 0, err
	}
	return int64(s.Blocks) * int64(s.Bsize), int64(s.Bavail) * int64(s.Bsize), nil
}
