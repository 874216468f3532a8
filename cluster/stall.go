package cluster

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/raftext"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// stall returns an error if a write to this node's log, or the application of one entry, has taken
// longer than a request may take.  Heartbeats need neither, so raft would let such a node lead for
// ever.
func (c *termConfig) stall() error {
	return cmp.Or(c.logStall(), c.applyStall())
}

// logStall is stall for the log alone.
func (c *termConfig) logStall() error {
	if d := c.writing.Elapsed(); d >= c.opts.timing.request {
		return fmt.Errorf("cluster: a write to the log of node %s has hung for %v: check its disk", c.id, d.Round(time.Second))
	}
	return nil
}

// applyStall is stall for the state machine alone.
func (c *termConfig) applyStall() error {
	if d := c.applying.Elapsed(); d >= c.opts.timing.request {
		return fmt.Errorf("cluster: the state machine of node %s has hung for %v: check its disk", c.id, d.Round(time.Second))
	}
	return nil
}

// watchDisk transfers leadership while this node is stalled.
func (t *term) watchDisk() {
	var warned raftext.Warnings
	for deadline.WaitTick(t.ctx, t.opts.timing.election/2) {
		if err := t.stall(); err != nil {
			t.stepDown(err, &warned)
		}
	}
}

// endWhenReplaced ends the term when another node leads while a write to the log hangs.  Raft would
// notice that only after the write, and until then the services of the old term would keep accepting
// calls.
func (t *term) endWhenReplaced() {
	for deadline.WaitTick(t.ctx, t.opts.timing.election/2) {
		if t.writing.Elapsed() < t.opts.timing.election {
			continue
		}
		ctx, cancel := context.WithTimeout(t.ctx, t.opts.timing.election)
		var asking sync.WaitGroup
		for _, p := range t.otherVoters("") {
			asking.Go(func() {
				if t.leadsBeyond(ctx, p) {
					t.end(errNotRun)
				}
			})
		}
		asking.Wait()
		cancel()
	}
}

// watchFirstEntry is watchDisk for a node that raft has made the leader, and that has no [term]
// because it stalls before its first entry is applied.  It runs until ctx ends.
func (l *leadership) watchFirstEntry(ctx context.Context) {
	var warned raftext.Warnings
	for deadline.WaitTick(ctx, l.config.opts.timing.election/2) {
		err := l.config.stall()
		if err == nil || l.config.raft.State() != raft.Leader || l.isLeader() {
			continue
		}
		ctx, cancel := context.WithCancel(ctx)
		t := newTerm(ctx, l.config.raft.CurrentTerm(), l.config) // never started: it serves nobody
		t.stepDown(err, &warned)
		cancel()
		t.wait()
	}
}

// stepDown makes one attempt to transfer leadership because of a stall.
func (t *term) stepDown(stall error, warned *raftext.Warnings) {
	ctx, cancel := context.WithTimeout(t.ctx, t.opts.timing.request)
	defer cancel()
	// Leadership is confirmed first: while raft hangs it does not notice that another node leads.
	if _, err := t.reads.Do(ctx); err != nil {
		return
	}
	if warned.Due("stall") {
		t.opts.Logger.Warn("cluster: this node is stalled; transferring leadership", "err", stall)
	}
	if err := t.transfer(ctx, ""); err != nil && t.ctx.Err() == nil && warned.Due("transfer") {
		t.opts.Logger.Warn("cluster: leadership transfer failed", "err", err)
	}
}

// stopTimeout bounds how long a node takes to stop if it hangs where no stopwatch runs, such as in
// the sync of a snapshot.
const stopTimeout = time.Minute

// awaitRelease returns nil when released is closed, and an error if the node's disk keeps it from
// stopping.  To abandon such a node is as safe as a crash.
func (c *termConfig) awaitRelease(released <-chan struct{}) error {
	check, timeout := time.NewTicker(c.opts.timing.request), time.NewTimer(stopTimeout)
	defer check.Stop()
	defer timeout.Stop()
	for {
		select {
		case <-released:
			return nil
		case <-check.C:
			if err := c.stall(); err != nil {
				return err
			}
		case <-timeout.C:
			return fmt.Errorf("cluster: node %s has not stopped within %v: check its disk", c.id, stopTimeout)
		}
	}
}
