//go:build unix

package storage

import (
	"syscall"
	"testing"
)

func TestUsableSpace(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		disk       syscall.Statfs_t
		size, free int64
	}{
		"no block is held back":     {syscall.Statfs_t{Bsize: 10, Blocks: 100, Bfree: 40, Bavail: 40}, 1000, 400},
		"most blocks are held back": {syscall.Statfs_t{Bsize: 10, Blocks: 100, Bfree: 80, Bavail: 9}, 290, 90},
		"only those are left":       {syscall.Statfs_t{Bsize: 10, Blocks: 100, Bfree: 5, Bavail: 0}, 950, 0},
	} {
		if size, free := usableSpace(&tt.disk); size != tt.size || free != tt.free {
			t.Errorf("%s: got %d free of %d, want %d of %d", name, free, size, tt.free, tt.size)
		}
	}
}
