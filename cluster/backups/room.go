package backups

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/storage"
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
	if s.shortage(uncompressed) == 0 {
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
	if err := s.makeRoom(size); err != nil {
		b.Release()
		return nil, err
	}
	return b, nil
}

// shortage returns how many more bytes must be free before a backup of that size is written.
func (s *Saver) shortage(need int64) int64 {
	look := s.space
	if look == nil {
		look = storage.DiskSpace
	}
	size, free, err := look(s.Dir)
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
	for old := s.olderThanNewest(1); ; old = old[1:] {
		shortage := s.shortage(need)
		if shortage == 0 {
			return nil
		}
		if removable := s.sizeOf(old); removable < shortage {
			return fmt.Errorf("%w: it takes %d bytes, %d more must be free, and removing old backups would free only %d",
				errNoRoom, need, shortage, removable)
		}
		s.Logger.Warn("an old backup is removed early, since the disk has no room for the next",
			"dir", s.Dir, "file", old[0], "missing_bytes", shortage)
		if err := s.remove(old[0]); err != nil {
			return err
		}
	}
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
