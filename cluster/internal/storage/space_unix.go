//go:build unix

package storage

import "syscall"

// DiskSpace returns the size of the file system at path, and the bytes available to an unprivileged
// process.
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
