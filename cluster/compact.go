package cluster

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/journal"
)

// Raft takes snapshots, and keeps log entries before them, by the number of entries.  An entry may
// hold one command or thousands, so this package counts bytes as well.
const (
	// snapshotBytes is how many bytes of entries there are after a snapshot at least before the
	// next one is taken.  A node that starts applies them within a fraction of a second.  With a
	// large state there are more: as many as the state has.  So snapshots cost no more than the
	// log.
	snapshotBytes = 8 << 20
	// Bytes of events do not count for snapshotBytes, since to apply them is to copy them.  Else a
	// node with many events would write its whole state all the time.  They count for largeLog: the
	// log's file does not get much larger than that.
	largeLog = 64 << 20
	// trailingBytes is how many bytes of entries stay in the log before a snapshot, for followers
	// that are behind.  While there are many events, up to trailingEvents stay beside that: a
	// follower that is started again needs more then.
	trailingBytes  = 8 << 20
	trailingEvents = 24 << 20
)

// compactor takes snapshots by bytes, and has raft keep log entries by bytes.
type compactor struct {
	raft      *raft.Raft
	meter     *journal.Meter
	machine   *machine
	snapshots *snapshotStore
	logger    *slog.Logger
	trailing  uint64 // the most entries to keep before a snapshot

	snapshot sync.WaitGroup // waits for one that is being taken; raft ends it at the latest when it shuts down
}

func newCompactor(r *raft.Raft, d *disk, m *machine) *compactor {
	return &compactor{
		raft: r, meter: &d.store.meter, machine: m, snapshots: d.snapshots, logger: d.logger,
		trailing: r.ReloadableConfig().TrailingLogs,
	}
}

func (c *compactor) run(ctx context.Context) {
	for {
		select {
		case <-c.meter.Grown:
		case <-ctx.Done():
			return
		}
		due := c.isDue()
		err := c.keep()
		if err == nil && due {
			err = c.takeSnapshot(ctx)
		}
		if err != nil && ctx.Err() == nil {
			c.logger.Warn("cluster: the log stays long, since there is no new snapshot", "err", err)
			pause(ctx, 10*time.Second)
		}
	}
}

func (c *compactor) isDue() bool {
	entries, state := c.meter.Since(c.snapshots.end().index), c.machine.stateBytes.Load()
	return entries-c.machine.eventBytes() >= max(snapshotBytes, state) || entries >= max(largeLog, state)
}

// keep tells raft how many entries to keep before the next snapshot, which it may take by itself.
func (c *compactor) keep() error {
	config := c.raft.ReloadableConfig()
	config.TrailingLogs = c.meter.Trailing(trailingBytes+min(c.machine.eventBytes(), trailingEvents), c.trailing)
	return c.raft.ReloadConfig(config)
}

// takeSnapshot returns when ctx has ended, even without a snapshot: an error of the disk may have
// ended the goroutine of raft that the snapshot needs.
func (c *compactor) takeSnapshot(ctx context.Context) error {
	done := make(chan error, 1)
	c.snapshot.Go(func() { done <- c.raft.Snapshot().Error() })
	select {
	case err := <-done:
		if errors.Is(err, raft.ErrNothingNewToSnapshot) {
			return nil
		}
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
