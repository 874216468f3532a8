package backups

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/storage"
	"github.com/pyro-cluster/pyro-cluster/internal/wait/deadline"
)

// Saver saves backups to a directory periodically, and removes old ones.
//
// Each node that is configured to do so saves its own, whoever leads: a directory on the leader's
// disk would be lost with the leader.  Nodes that share a directory take turns, since a node saves
// only when the newest backup there is old enough.
type Saver struct {
	Dir    string
	Every  time.Duration
	Keep   int // how many backups stay, if the disk has room for them
	Logger *slog.Logger

	space func(path string) (size, free int64, err error) // nil means [storage.DiskSpace]

	latest atomic.Int64
}

const (
	saverRetry = time.Minute // delay after a failed backup
	// The file names sort chronologically.
	saverPrefix, saverLayout, saverSuffix = "pyro-", "20060102T150405Z", ".backup"
)

// saverFile matches the name of a saver's backup, and that of the temporary file that [Save] writes first.
var saverFile = regexp.MustCompile(`^pyro-\d{8}T\d{6}Z\.backup(\.\d+\.tmp)?$`)

// Run saves backups until ctx ends.
func (s *Saver) Run(ctx context.Context, backup func(context.Context) (*Backup, error)) {
	for {
		if newest := s.newest(); !newest.IsZero() {
			// The jitter keeps nodes that share the directory from saving at the same time.
			if !deadline.Sleep(ctx, max(time.Until(newest.Add(s.Every)), 0)+rand.N(s.Every/20+1)) {
				return
			}
		}
		if time.Since(s.newest()) < s.Every {
			continue // another node was first
		}
		if err := s.save(ctx, backup); err != nil && ctx.Err() == nil {
			s.Logger.Warn("backup failed; retrying in a minute", "dir", s.Dir, "error", err)
			deadline.Sleep(ctx, saverRetry)
		}
		if ctx.Err() != nil {
			return
		}
	}
}

// files returns the names in the directory that a saver made, the oldest first.  Those without
// saverSuffix are what a crash has left.
func (s *Saver) files() []string {
	entries, err := os.ReadDir(s.Dir)
	if err != nil {
		return nil // save will report the error
	}
	var names []string
	for _, e := range entries {
		if saverFile.MatchString(e.Name()) {
			names = append(names, e.Name())
		}
	}
	return names
}

// Latest returns the Unix time of the newest backup that was seen, 0 if there was none.
func (s *Saver) Latest() int64 { return s.latest.Load() }

// newest returns when the newest backup in the directory was begun, or the zero time.
func (s *Saver) newest() (at time.Time) {
	for _, name := range slices.Backward(s.files()) {
		if at, err := time.Parse(saverPrefix+saverLayout+saverSuffix, name); err == nil {
			s.latest.Store(at.Unix())
			return at
		}
	}
	return time.Time{}
}

func (s *Saver) save(ctx context.Context, backup func(context.Context) (*Backup, error)) error {
	if err := os.MkdirAll(s.Dir, 0o700); err != nil {
		return err
	}
	path := filepath.Join(s.Dir, saverPrefix+time.Now().UTC().Format(saverLayout)+saverSuffix)
	info, err := Save(path, func(w io.Writer) error {
		b, err := backup(ctx)
		if err != nil {
			return err
		}
		if err := s.makeRoom(b); err != nil {
			b.Release()
			return err
		}
		_, err = b.WriteTo(untilDone{ctx, w})
		return err
	})
	if err != nil {
		return err
	}
	s.newest()
	s.Logger.Info("backup saved", "file", path, "bytes", info.Size)
	return s.prune(s.Keep)
}

// untilDone is a writer that fails when its context has ended: a node that stops does not write the
// rest of a large backup.
type untilDone struct {
	ctx context.Context
	w   io.Writer
}

func (u untilDone) Write(b []byte) (int, error) {
	if u.ctx.Err() != nil {
		return 0, context.Cause(u.ctx)
	}
	return u.w.Write(b)
}

// makeRoom removes old backups, but never the newest one, until the disk has room for the next.
// The cluster takes no events when the disk of a node is full, and backups may be on the same one.
func (s *Saver) makeRoom(b *Backup) error {
	if b.Events == nil {
		return nil
	}
	need := int64(0)
	for t := range b.View.Topics("") {
		need += int64(t.Bytes) // an upper bound, since backups are compressed
	}
	look := s.space
	if look == nil {
		look = storage.DiskSpace
	}
	for {
		size, free, err := look(s.Dir)
		if err != nil || need < free/100 || free-need >= 2*storage.Reserve(size) {
			return nil // if the free space is unknown, just try to write
		}
		kept := 0
		for _, name := range s.files() {
			if strings.HasSuffix(name, saverSuffix) {
				kept++
			}
		}
		if kept < 2 {
			return fmt.Errorf("the disk has no room for a backup with events: %d bytes are free, and the events have %d", free, need)
		}
		s.Logger.Warn("an old backup is removed early, since the disk has no room for the next", "dir", s.Dir, "free_bytes", free, "event_bytes", need)
		if err := s.prune(kept - 1); err != nil {
			return err
		}
	}
}

// prune removes all but the newest backups.
func (s *Saver) prune(keep int) error {
	var errs []error
	kept := 0
	for _, name := range slices.Backward(s.files()) {
		if kept < keep {
			if strings.HasSuffix(name, saverSuffix) {
				kept++
			}
		} else if err := os.Remove(filepath.Join(s.Dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, fmt.Errorf("remove old backup: %w", err))
		}
	}
	return errors.Join(errs...)
}
