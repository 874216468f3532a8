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
	"slices"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/backupname"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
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

	space func(path string) (size, free int64, err error) // nil means the real disk

	latest atomic.Int64
	// awaitedFree is set when removing a backup has freed nothing.  No other is removed early until the
	// disk has that many free bytes, or a backup has been saved.
	awaitedFree int64
}

const (
	saverRetry = time.Minute // delay after a failed backup
	// dryRunPause is how many times as long as a dry run that found no room the saver waits before the
	// next.  Otherwise a node with many events would compress them without a break.
	dryRunPause = 10
)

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
		began := time.Now()
		if err := s.save(ctx, backup); err != nil && ctx.Err() == nil {
			s.pauseAfter(ctx, err, time.Since(began))
		}
		if ctx.Err() != nil {
			return
		}
	}
}

// pauseAfter reports a failed backup, and waits until the next attempt is due.
func (s *Saver) pauseAfter(ctx context.Context, err error, took time.Duration) {
	pause, when := saverRetry, "a minute"
	if longer := min(dryRunPause*took, s.Every); errors.Is(err, errNoRoom) && longer > pause {
		pause, when = longer, longer.Round(time.Second).String()
	}
	s.Logger.Warn("backup failed; retrying in "+when, "dir", s.Dir, "error", err)
	deadline.Sleep(ctx, pause)
}

// files returns the names in the directory that a saver made, the oldest first.  They include the
// temporary files that a crash has left.
//
// Names from the future count as the oldest.  Whichever clock is wrong, their backups are older than
// the next one, and must not displace it.
func (s *Saver) files() []string {
	entries, err := os.ReadDir(s.Dir)
	if err != nil {
		return nil // save will report the error
	}
	var future, past []string
	for _, e := range entries {
		switch name := e.Name(); {
		case !isBackup(name) && !isTemporary(name):
		case backupname.IsFromFuture(name):
			future = append(future, name)
		default:
			past = append(past, name)
		}
	}
	return append(future, past...)
}

// Latest returns the Unix time of the newest backup that was seen, 0 if there was none.
func (s *Saver) Latest() int64 { return s.latest.Load() }

// newest returns when the newest backup in the directory was begun, or the zero time.  It ignores names
// from the future, which would stop the schedule and silence the alert until their time.
func (s *Saver) newest() time.Time {
	for _, name := range slices.Backward(s.files()) {
		if backupname.IsFromFuture(name) {
			s.latest.Store(0) // it may have been stored before the clock was corrected
			break
		}
		if at, ok := backupname.Time(name); ok {
			s.latest.Store(at.Unix())
			return at
		}
	}
	return time.Time{}
}

func (s *Saver) warnOfFuture() {
	future := slices.DeleteFunc(s.files(), func(name string) bool { return !backupname.IsFromFuture(name) })
	if len(future) > 0 {
		s.Logger.Warn("backups have names from the future, and count as the oldest: check the clocks", "dir", s.Dir, "files", future)
	}
}

func (s *Saver) save(ctx context.Context, backup func(context.Context) (*Backup, error)) error {
	if err := os.MkdirAll(s.Dir, 0o700); err != nil {
		return err
	}
	s.warnOfFuture()
	s.removeAbandoned()
	path := filepath.Join(s.Dir, backupname.At(time.Now()))
	info, err := Save(path, func(w io.Writer) error {
		b, err := s.takeWithRoom(ctx, backup)
		if err != nil {
			return err
		}
		_, err = b.WriteTo(untilDone{ctx, w})
		return err
	})
	if err != nil {
		return err
	}
	s.awaitedFree = 0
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

// olderThanNewest returns the files that come before the newest keep backups, the oldest first.  It
// leaves out those that are being written.
func (s *Saver) olderThanNewest(keep int) []string {
	names := s.files()
	for keep > 0 && len(names) > 0 {
		last := len(names) - 1
		if isBackup(names[last]) {
			keep--
		}
		names = names[:last]
	}
	return slices.DeleteFunc(names, s.isBeingWritten)
}

// prune removes all but the newest backups.
func (s *Saver) prune(keep int) error {
	var errs []error
	for _, name := range s.olderThanNewest(keep) {
		errs = append(errs, s.remove(name))
	}
	return errors.Join(errs...)
}

// remove removes a file, unless a node that shares the directory has done so.
func (s *Saver) remove(name string) error {
	if err := os.Remove(filepath.Join(s.Dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove old backup: %w", err)
	}
	return nil
}
