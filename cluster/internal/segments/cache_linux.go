package segments

import (
	"os"

	"golang.org/x/sys/unix"
)

// uncache drops a synced file from the page cache.  This is only advice, so errors are ignored.
func uncache(path string) {
	if file, err := os.Open(path); err == nil {
		_ = unix.Fadvise(int(file.Fd()), 0, 0, unix.FADV_DONTNEED)
		_ = file.Close()
	}
}
