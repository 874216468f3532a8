package backups

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/flock"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/backupname"
)

// abandonedAfter is how long a temporary file must be unchanged to count as left by a crash.  A missing
// lock is no proof: some file systems do not show it to other machines.
const abandonedAfter = time.Hour

// temporaryName matches the name of the file that [Save] writes first, and captures the final name.
var temporaryName = regexp.MustCompile(`^(.+)\.\d+\.tmp$`)

func isBackup(name string) bool {
	_, ok := backupname.Time(name)
	return ok
}

func isTemporary(name string) bool {
	match := temporaryName.FindStringSubmatch(name)
	return match != nil && isBackup(match[1])
}

// isBeingWritten reports whether a file is a temporary one that its writer has locked.
func (s *Saver) isBeingWritten(name string) bool {
	if !isTemporary(name) {
		return false
	}
	f, err := os.OpenFile(filepath.Join(s.Dir, name), os.O_RDWR, 0)
	if err != nil {
		return true // it may belong to a node that runs as another user
	}
	defer f.Close()
	return errors.Is(flock.Lock(f), flock.ErrLocked)
}

// removeAbandoned removes the temporary files that crashes have left.  They could otherwise take the room
// of the next backup for good.
func (s *Saver) removeAbandoned() {
	for _, name := range s.files() {
		if !isTemporary(name) {
			continue
		}
		info, err := os.Lstat(filepath.Join(s.Dir, name))
		isStale := err == nil && time.Since(info.ModTime()) >= abandonedAfter
		if !isStale || s.isBeingWritten(name) {
			continue
		}
		if err := s.remove(name); err != nil {
			s.Logger.Warn("an unfinished backup cannot be removed", "dir", s.Dir, "error", err)
		}
	}
}
