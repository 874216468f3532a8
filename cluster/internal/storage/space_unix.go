//go:build unix

package storage

import "syscall"

// DiskSpace returns how much the file system that path is on can hold, and how much of that a
// process without privileges can still take.
func DiskSpace(path string) (size, free int64, err error) {
	var s syscall.Statfs_t
	if err := syscall.Statfs(path, &s); err != nil {
		return 0, 0, err
	}
	size, free = usableSpace(&s)
	return size, free, nil
}

// usableSpace counts as df does for its percentage: the size is what is used plus what is available.
// A file system may hold back any number of empty blocks for another user.  If they were part of the
// size, a disk with much room would look nearly full.
func usableSpace(s *syscall.Statfs_t) (size, free int64) {
	block := blockSize(s)
	used := (int64(s.Blocks) - int64(s.Bfree)) * block
	free = int64(s.Bavail) * block
	return used + free, free
}
