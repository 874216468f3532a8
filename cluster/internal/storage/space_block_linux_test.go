package storage

import (
	"syscall"
	"testing"
)

func TestSpaceCountsFragments(t *testing.T) {
	t.Parallel()
	dockerDesktop := syscall.Statfs_t{Bsize: 1 << 20, Frsize: 4 << 10, Blocks: 10 << 18, Bfree: 10 << 8, Bavail: 10 << 8}
	if size, free := usableSpace(&dockerDesktop); size != 10<<30 || free != 10<<20 {
		t.Errorf("got %d free of %d, want 10 MiB of 10 GiB", free, size)
	}
}
