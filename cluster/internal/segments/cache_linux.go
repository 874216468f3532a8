package segments

import (
	"os"

	"golang.org/x/sys/unix"
)

// uncache has the system drop what it has of a synced file in its page cache.  It is advice, so
// errors do not count.
func uncache(path string) {
	if file, err := os.Open(path); err == nil {
		_ = unix.Fadvise(int(file.Fd()), 0, 0, unix.FADV_DONTNEED)
		_ = file.Close()
	}
}
