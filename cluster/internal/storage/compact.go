package storage

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// SnapshotBytes is the minimum size of the entries between two snapshots while writes continue.
	// A starting node replays that much in about a second.  A lower value would cause constant
	// snapshots, since even a small state has some 10 MB of history.  For a larger state the
	// threshold is the state's size, so snapshots never cost more than the log.
	SnapshotBytes = 64 << 20
	// trailingBytes is how many bytes of entries stay in the log before a snapshot, for followers
	// that are behind.  Under a load of events up to trailingEvents more are kept, since a restarted
	// follower is then further behind.
	trailingBytes  = 8 << 20
	trailingEvents = 24 << 20
)

// An idle node has time for a snapshot, which shortens its next start.  So fewer bytes of entries
// suffice then: idleBytes, and 1/idlePart of the state.  Bytes of events do not count, since
// replaying them is only a copy.
const (
	idleAfter = 500 * time.Millisecond // a node is idle after this long without a new entry
	idleBytes = 1 << 20
	idlePart  = 8
)

// LatestSnapshot describes the newest snapshot.
type LatestSnapshot struct {
	Index      uint64 // index of the snapshot's last entry
	StateBytes int64  // uncompressed size of the state
	EventBytes int64  // bytes of events written since the snapshot
}

// Compactor triggers snapshots, and sets how much of the log raft retains, by bytes.  Raft itself
// counts entries, of which one may hold a single command or thousands.
type Compactor struct {
	raft     *raft.Raft
	meter    *Meter
	latest   func() LatestSnapshot
	logger   *slog.Logger
	trailing uint64 // the most entries to keep before a snapshot

	snapshot sync.WaitGroup // tracks the snapshot in progress
}

// NewCompactor returns a compactor for the log that meter counts.
func NewCompactor(r *raft.Raft, meter *Meter, latest func() LatestSnapshot, logger *slog.Logger) *Compactor {
	return &Compactor{raft: r, meter: meter, latest: latest, logger: logger, trailing: r.ReloadableConfig().TrailingLogs}
}

// Run compacts until ctx ends.
func (c *Compactor) Run(ctx context.Context) {
	idle := time.NewTimer(idleAfter)
	defer idle.Stop()
	for written := c.meter.Since(0); ; {
		isIdle := false
		select {
		case <-c.meter.Grown:
		case <-idle.C:
			isIdle = c.meter.Since(0) == written
		case <-ctx.Done():
			return
		}
		err := c.keep()
		if err == nil && c.IsDue(isIdle) {
			err = c.takeSnapshot(ctx)
		}
		if err != nil && ctx.Err() == nil {
			c.logger.Warn("cluster: the log stays long, since there is no new snapshot", "err", err)
			select {
			case <-time.After(10 * time.Second):
			case <-ctx.Done():
			}
		}
		if !isIdle {
			written = c.meter.Since(0)
			idle.Reset(idleAfter)
		}
	}
}

// Wait returns when no snapshot is being taken.  Raft ends one at the latest when it shuts down.
func (c *Compactor) Wait() { c.snapshot.Wait() }

// IsDue reports whether it is time for a snapshot.  isIdle says that writes have paused.
func (c *Compactor) IsDue(isIdle bool) bool {
	latest := c.latest()
	return latest.isOld(c.meter.Since(latest.Index), isIdle)
}

// isOld reports whether the next snapshot is due, given the bytes of entries after this one.
func (s LatestSnapshot) isOld(entries int64, isIdle bool) bool {
	return entries >= max(SnapshotBytes, s.StateBytes) ||
		(isIdle && entries-s.EventBytes >= max(idleBytes, s.StateBytes/idlePart))
}

// keep tells raft how many entries to keep before the next snapshot, which it may take by itself.
func (c *Compactor) keep() error {
	config := c.raft.ReloadableConfig()
	config.TrailingLogs = c.meter.Trailing(trailingBytes+min(c.latest().EventBytes, trailingEvents), c.trailing)
	return c.raft.ReloadConfig(config)
}

// takeSnapshot asks raft for a snapshot.  It stops waiting when ctx ends, since a disk error may have
// ended the raft goroutine that the snapshot needs.
func (c *Compactor) takeSnapshot(ctx context.Context) error {
	before, done := c.latest().Index, make(chan error, 1)
	c.snapshot.Go(func() { done <- c.raft.Snapshot().Error() })
	select {
	case err := <-done:
		if errors.Is(err, raft.ErrNothingNewToSnapshot) || c.latest().Index > before { // the leader may have sent a snapshot
			return nil
		}
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
