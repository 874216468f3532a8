package backups

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/storage"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/backupname"
)

var errNoRoom = errors.New("the disk has no room for a backup with events")

// takeWithRoom returns a new backup for which the disk has room.  The cluster takes no events when the
// disk of a node is full, and backups may be on the same one.
func (s *Saver) takeWithRoom(ctx context.Context, backup func(context.Context) (*Backup, error)) (*Backup, error) {
	b, err := backup(ctx)
	if err != nil || b.Events == nil {
		return b, err
	}
	uncompressed := int64(0)
	for t := range b.View.Topics("") {
		uncompressed += int64(t.Bytes)
	}
	state, err := (&Backup{View: b.View}).WriteTo(untilDone{ctx, io.Discard})
	if err != nil {
		b.Release()
		return nil, err
	}
	if s.shortage(state+uncompressed) == 0 {
		return b, nil
	}
	// Before anything is deleted, a dry run shows the real size, and that the events can be read.  It
	// releases the events, so the backup is taken again.
	size, err := b.WriteTo(untilDone{ctx, io.Discard})
	if err != nil {
		return nil, err
	}
	b, err = backup(ctx)
	if err != nil {
		return nil, err
	}
	err = s.makeRoom(size)
	// Only events are refused for the sake of the reserve.  The user has no way to leave the state out.
	_, free, _ := s.diskSpace()
	fitsInReserve := size <= free && s.shortage(uncompressed) == 0
	if err != nil && !fitsInReserve {
		b.Release()
		return nil, err
	}
	return b, nil
}

func (s *Saver) diskSpace() (size, free int64, err error) {
	if s.space != nil {
		return s.space(s.Dir)
	}
	return storage.DiskSpace(s.Dir)
}

// shortage returns how many more bytes must be free before a backup of that size is written.
func (s *Saver) shortage(need int64) int64 {
	size, free, err := s.diskSpace()
	if err != nil {
		return 0 // if the free space is unknown, just try to write
	}
	// A backup leaves the reserve free, unless it takes at most a hundredth of the free space.
	wanted := min(need+2*storage.Reserve(size), 100*need)
	return max(wanted-free, 0)
}

// makeRoom removes old backups, but never the newest one, until the disk has room for the next.  It
// removes none if all of them would not be enough.
func (s *Saver) makeRoom(need int64) error {
	for old := s.expendable(); ; old = old[1:] {
		shortage := s.shortage(need)
		if shortage == 0 {
			return nil
		}
		if removable := s.sizeOf(old); removable < shortage {
			return fmt.Errorf("%w: it takes %d bytes, %d more must be free, and removing old backups would free only %d%s",
				errNoRoom, need, shortage, removable, s.roomOfOthers())
		}
		if _, free, _ := s.diskSpace(); free < s.awaitedFree {
			return fmt.Errorf("%w: %d more bytes must be free, and removing an old backup freed nothing: "+
				"look for hard links and file system snapshots", errNoRoom, shortage)
		}
		s.Logger.Warn("an old backup is removed early, since the disk has no room for the next",
			"dir", s.Dir, "file", old[0], "missing_bytes", shortage)
		if err := s.removeEarly(old[0]); err != nil {
			return err
		}
	}
}

// roomOfOthers returns the end of an error about missing room, if the backups of others take some.
func (s *Saver) roomOfOthers() string {
	var bytes int64
	for _, set := range s.Others() {
		bytes += set.Bytes
	}
	if bytes == 0 {
		return ""
	}
	return fmt.Sprintf(`; backups that are unreadable or of other clusters take %d bytes: "pyro-cluster status" says how to delete them`, bytes)
}

// expendable returns the files that may be removed before the next backup exists, the oldest first.
func (s *Saver) expendable() []string {
	old := s.olderThanNewest(1)
	if !slices.ContainsFunc(old, backupname.IsFromFuture) {
		return old
	}
	// Only its content shows whether a backup with a name from the future is the newest.
	newest, err := newestAmong(s.Dir, s.files())
	if err != nil {
		return slices.DeleteFunc(old, backupname.IsFromFuture)
	}
	return slices.DeleteFunc(old, func(name string) bool { return name == filepath.Base(newest) })
}

// blockBytes is the size below which a file may take no room of its own.
const blockBytes = 4096

// removeEarly removes a file, and notes if that frees nothing.
func (s *Saver) removeEarly(name string) error {
	size := s.sizeOf([]string{name})
	_, before, _ := s.diskSpace()
	if err := s.remove(name); err != nil {
		return err
	}
	s.awaitedFree = 0
	if _, after, _ := s.diskSpace(); after <= before && size >= blockBytes {
		// Some file systems free the room later.  Other writers may have taken a part of it by then.
		s.awaitedFree = after + size/2
	}
	return nil
}

// sizeOf returns the total size of those files that still exist.
func (s *Saver) sizeOf(names []string) (bytes int64) {
	for _, name := range names {
		if info, err := os.Lstat(filepath.Join(s.Dir, name)); err == nil {
			bytes += info.Size()
		}
	}
	return bytes
}
