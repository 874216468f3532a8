//go:build unix

package authority

import (
	"io/fs"
	"os"
	"syscall"
)

// copyOwner gives a file the user and the group of another one.
func copyOwner(file string, other fs.FileInfo) error {
	stat := other.Sys().(*syscall.Stat_t)
	return os.Chown(file, int(stat.Uid), int(stat.Gid))
}
