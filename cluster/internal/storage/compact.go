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
	// SnapshotBytes is how many bytes of entries there are after a snapshot at least before the
	// next one is taken, while writes go on.  A node that starts applies them in about a second.
	// Even a small state has a history of some 10 MB, which a lower bound would have the node write
	// all the time.  With a large state there are more: as many as the state has.  So snapshots
	// cost no more than the log.
	SnapshotBytes = 64 << 20
	// trailingBytes is how many bytes of entries stay in the log before a snapshot, for followers
	// that are behind.  While there are many events, up to trailingEvents stay beside that: a
	// follower that is started again needs more then.
	trailingBytes  = 8 << 20
	trailingEvents = 24 << 20
)

// An idle node has time for a snapshot, which shortens its next start.  So fewer bytes of entries
// suffice then: idleBytes, and 1/idlePart of the state.  Bytes of events do not count, since
// replaying them is only a copy.
const (
	idleAfter = 500 * time.Millisecond // without another entry
	idleBytes = 1 << 20
	idlePart  = 8
)

// LatestSnapshot describes the newest snapshot.
type LatestSnapshot struct {
	Index      uint64 // of its last entry
	StateBytes int64  // before compression
	EventBytes int64  // that were written since
}

// Compactor triggers snapshots, and sets how much of the log raft retains, by bytes.  Raft itself
// counts entries, of which one may hold a single command or thousands.
type Compactor struct {
	raft     *raft.Raft
	meter    *Meter
	latest   func() LatestSnapshot
	logger   *slog.Logger
	trailing uint64 // the most entries to keep before a snapshot

	snapshot sync.WaitGroup // waits for one that is being taken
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

// isOld reports whether the next snapshot is due, with so many bytes of entries after this one.
func (s LatestSnapshot) isOld(entries int64, isIdle bool) bool {
	return entries >= max(SnapshotBytes, s.StateBytes) ||
		isIdle && entries-s.EventBytes >= max(idleBytes, s.StateBytes/idlePart)
}

// keep tells raft how many entries to keep before the next snapshot, which it may take by itself.
func (c *Compactor) keep() error {
	config := c.raft.ReloadableConfig()
	config.TrailingLogs = c.meter.Trailing(trailingBytes+min(c.latest().EventBytes, trailingEvents), c.trailing)
	return c.raft.ReloadConfig(config)
}

// takeSnapshot returns when ctx has ended, even without a snapshot: an error of the disk may have
// ended the goroutine of raft that the snapshot needs.
func (c *Compactor) takeSnapshot(ctx context.Context) error {
	before, done := c.latest().Index, make(chan error, 1)
	c.snapshot.Go(func() { done <- c.raft.Snapshot().Error() })
	select {
	case err := <-done:
		if errors.Is(err, raft.ErrNothingNewToSnapshot) || c.latest().Index > before { // the leader may have sent one
			return nil
		}
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
