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
	"sync"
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
//
// A saver counts and removes only the backups of its own cluster.  Those of another may be the only copy
// of its data, as when the nodes have lost their disks and formed an empty cluster.  So may a file that
// it cannot read.
type Saver struct {
	Dir    string
	Every  time.Duration
	Keep   int // how many backups stay, if the disk has room for them
	Logger *slog.Logger

	space func(path string) (size, free int64, err error) // nil means the real disk

	cluster string // the id of the node's cluster; Run sets it
	catalog catalog
	others  atomic.Pointer[[]Set]
	latest  atomic.Int64
	// awaitedFree is set when removing a backup has freed nothing.  No other is removed early until the
	// disk has that many free bytes, or a backup has been saved.
	awaitedFree int64
}

const (
	saverRetry = time.Minute // delay after a failed backup
	// dryRunPause is how many times as long as a dry run that found no room the saver waits before the
	// next.  Otherwise a node with many events would compress them without a break.
	dryRunPause = 10

	clusterPause = time.Second      // between checks whether the node has joined a cluster
	othersPause  = 10 * time.Second // between checks whether the backups of others are still there
)

// Run saves backups until ctx ends.  clusterID returns "" until the node is in a cluster.
func (s *Saver) Run(ctx context.Context, clusterID func() string, backup func(context.Context) (*Backup, error)) {
	for s.cluster = clusterID(); s.cluster == ""; s.cluster = clusterID() {
		if !deadline.Sleep(ctx, clusterPause) {
			return
		}
	}
	var watcher sync.WaitGroup
	defer watcher.Wait()
	watcher.Go(func() { s.watchOthers(ctx) })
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
		err := s.save(ctx, backup)
		switch {
		case err != nil && ctx.Err() == nil:
			s.pauseAfter(ctx, err, time.Since(began))
		case s.newest().IsZero():
			// The node cannot read its new backup, and would otherwise fill the disk with further ones.
			deadline.Sleep(ctx, s.Every)
		}
		if ctx.Err() != nil {
			return
		}
	}
}

// Others returns the backups in the directory that are not known to be of this cluster.  It does no I/O.
func (s *Saver) Others() []Set {
	if others := s.others.Load(); others != nil {
		return *others
	}
	return nil
}

// watchOthers updates [Saver.Others] soon after an operator has removed them.
func (s *Saver) watchOthers(ctx context.Context) {
	for deadline.Sleep(ctx, othersPause) {
		if len(s.Others()) > 0 {
			s.files()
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

// files returns the names of this cluster's backups, the oldest first.  They include the unfinished
// files that a crash has left.  It also updates [Saver.Others].
//
// Names from the future count as the oldest.  Whichever clock is wrong, their backups are older than
// the next one, and must not displace it.
func (s *Saver) files() []string {
	sets, names, _ := s.catalog.list(s.Dir) // save will report the error
	var others []Set
	for _, set := range sets {
		if set.Cluster == s.cluster {
			names = append(names, set.Files...)
		} else {
			others = append(others, set)
		}
	}
	s.others.Store(&others)
	slices.Sort(names)
	var future, past []string
	for _, name := range names {
		if backupname.IsFromFuture(name) {
			future = append(future, name)
		} else {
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
			break
		}
		if at, ok := backupname.Time(name); ok {
			s.latest.Store(at.Unix())
			return at
		}
	}
	s.latest.Store(0)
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
	began := time.Now()
	path := filepath.Join(s.Dir, backupname.At(began))
	write := func(w io.Writer) error {
		b, err := s.takeWithRoom(ctx, backup)
		if err != nil {
			return err
		}
		_, err = b.WriteTo(untilDone{ctx, w})
		return err
	}
	info, err := writeBeside(path, write, func(temporary, _ string) (err error) {
		path, err = s.giveName(temporary, began)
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

// giveName renames a finished backup, and returns its path.  If another cluster that shares the
// directory has the name of that second, it takes the next free one.
func (s *Saver) giveName(temporary string, began time.Time) (string, error) {
	for at := began; ; at = at.Add(time.Second) {
		path := filepath.Join(s.Dir, backupname.At(at))
		if existing, _ := identify(path, catalogEntry{}); existing.cluster == s.cluster {
			return path, os.Rename(temporary, path)
		}
		if err := renameIfAbsent(temporary, path); !errors.Is(err, fs.ErrExist) {
			return path, err
		}
	}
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
