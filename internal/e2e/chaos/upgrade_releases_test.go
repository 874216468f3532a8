//go:build upgrade

package chaos

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster/backups"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e/releases"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e/workload"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// TestUpgradeRolling upgrades three nodes of the last release one after the other, with --hold-format,
// while clients register names and append events, and one holds a lock.  Nodes of both versions lead,
// send each other snapshots and events, and have the same state.  All go back, and are upgraded for good.
func TestUpgradeRolling(t *testing.T) {
	release := releases.Last()
	old, present, oldFormat := releases.Program(t, release.Commit), e2e.Program(t), release.LogFormat
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	u := &upgrade{holding: present}
	u.start(t, old, t.TempDir())
	published := newNumberedEvents(ctx, t, u.Addresses())
	lock, err := u.ns.Lock(ctx, "held", naming.LockOptions{TTL: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	writing, stopWriting := context.WithCancel(ctx)
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stopWriting()
	writers.Go(func() { u.ledger.Run(writing, t, 1, u.Addresses()) })
	writers.Go(func() { published.run(writing, t) })
	mustWork := func(format uint8) {
		t.Helper()
		u.mustWork(ctx, t)
		if !published.AwaitUntil(ctx, 20) {
			t.Fatalf("wait for events: %v", ctx.Err())
		}
		published.audit(ctx, t, u.Addresses())
		if got := u.format(ctx, t); got != format {
			t.Fatalf("log format: got %d, want %d", got, format)
		}
	}
	mustWork(oldFormat)

	const last = 2
	for i := range last {
		u.stop(t, i)
		u.launch(ctx, t, i, present)
		for _, leader := range []int{last, i} {
			t.Logf("%d of 3 nodes are new, node%d leads", i+1, leader+1)
			u.lead(ctx, t, leader)
			mustWork(oldFormat)
		}
	}

	t.Log("a new node is killed, goes back, and is upgraded again")
	if err := u.Kill(1); err != nil {
		t.Fatal(err)
	}
	u.launch(ctx, t, 1, old)
	mustWork(oldFormat)
	t.Log("a new node gets its events from old ones")
	u.needRepair(t, 0, func() { mustWork(oldFormat) })
	t.Log("a new node gets a snapshot from an old leader")
	u.needSnapshot(ctx, t, published.client, 0, present)
	mustWork(oldFormat)
	u.stop(t, 1)
	u.launch(ctx, t, 1, present)
	t.Log("an old node gets its events from new ones")
	u.needRepair(t, last, func() { mustWork(oldFormat) })
	t.Log("an old node gets a snapshot from a new leader")
	u.needSnapshot(ctx, t, published.client, last, old)
	mustWork(oldFormat)

	t.Log("all nodes are new")
	u.stop(t, last)
	u.launch(ctx, t, last, present)
	mustWork(oldFormat)
	t.Log("all nodes go back")
	for i := range u.Size() {
		u.stop(t, i)
		u.launch(ctx, t, i, old)
		mustWork(oldFormat)
	}
	t.Log("all nodes are upgraded without the hold")
	u.holding = ""
	for i := range u.Size() {
		u.stop(t, i)
		u.launch(ctx, t, i, present)
	}
	eventually(t, "the new format", func() bool { return u.format(ctx, t) == fsm.Format })
	mustWork(fsm.Format)
	stopWriting()
	writers.Wait()
	u.ledger.Check(t, at(u.Addresses()...))
	published.audit(ctx, t, u.Addresses())
	if holder, held, err := u.ns.Holder(ctx, "held"); err != nil || !held || holder.Fence != lock.Fence {
		t.Errorf("the lock: got %+v, %v, want fencing token %d", holder, err, lock.Fence)
	}
	workload.CheckStates(t, at(u.Addresses()...))
}

// format returns the log format of the cluster, which only a backup with events keeps.
func (u *upgrade) format(ctx context.Context, t *testing.T) uint8 {
	t.Helper()
	path := filepath.Join(t.TempDir(), "backup")
	_, err := backups.Save(path, func(w io.Writer) error { return u.ns.Backup(ctx, w, true) })
	b, readErr := backups.Read(path)
	if err := errors.Join(err, readErr); err != nil {
		t.Fatalf("backup: %v", err)
	}
	return b.View.Format()
}

// needRepair overwrites the first event in a file of node i, which read has to repair.
func (u *upgrade) needRepair(t *testing.T, i int, read func()) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(u.DataDir(i), "topics", "*", "*"))
	if err != nil || len(files) == 0 {
		t.Fatalf("files of events: got %q, %v", files, err)
	}
	zeros := make([]byte, 32)
	f, err := os.OpenFile(files[0], os.O_WRONLY, 0)
	if err == nil {
		_, err = f.Write(zeros)
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
	read()
	if b, err := os.ReadFile(files[0]); err != nil || bytes.HasPrefix(b, zeros) {
		t.Errorf("%s was not repaired: %v", files[0], err)
	}
}

// needSnapshot stops node i until the logs of the others have moved on, and starts it with a program.
func (u *upgrade) needSnapshot(ctx context.Context, t *testing.T, c *events.Client, i int, program string) {
	t.Helper()
	fetches := func() int { // a snapshot has no events
		log, _ := os.ReadFile(filepath.Join(u.Logs, fmt.Sprintf("node%d.log", i+1)))
		return bytes.Count(log, []byte("this node has all events again"))
	}
	u.stop(t, i)
	before := fetches()
	err := c.CreateTopic(ctx, "filler", events.TopicOptions{MaxBytes: 1 << 20})
	// A node takes a snapshot after each 64 MiB, and keeps up to 32 MiB of the log before it.  Wherever
	// the last one was, 200 MB leave time to finish one that drops what the stopped node lacks.
	for n := 0; n < 200 && err == nil; n++ {
		_, err = c.Append(ctx, "filler", events.NewEvent{Message: make([]byte, 1_000_000)})
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, other := range []int{i + 1, i + 2} { // a new leader has kept no request for the node
		u.lead(ctx, t, other%u.Size())
	}
	u.launch(ctx, t, i, program)
	eventually(t, "a snapshot, and the events that belong to it", func() bool { return fetches() > before })
}

// numberedEvents appends the numbers from 1 on to a durable topic.  Each has to be at that offset.
type numberedEvents struct {
	client         *events.Client
	*workload.Gaps // counts the acknowledged ones
}

const numberedTopic = "ledger"

func newNumberedEvents(ctx context.Context, t *testing.T, addresses []string) *numberedEvents {
	t.Helper()
	c, err := events.NewClient(addresses, events.ClientOptions{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	if err := c.CreateTopic(ctx, numberedTopic, events.TopicOptions{}); err != nil {
		t.Fatal(err)
	}
	return &numberedEvents{c, workload.NewGaps()}
}

// run appends until ctx ends.  After an error it repeats the event, whose id has it stored once.
func (l *numberedEvents) run(ctx context.Context, t *testing.T) {
	for n := uint64(1); ctx.Err() == nil; {
		offset, err := l.client.Append(ctx, numberedTopic, events.NewEvent{ID: fmt.Sprint(n), Message: n})
		if err != nil {
			continue
		}
		if offset != n {
			t.Errorf("event %d got offset %d", n, offset)
			return
		}
		l.Good()
		n++
	}
}

// audit reads the topic at each node.
func (l *numberedEvents) audit(ctx context.Context, t *testing.T, addresses []string) {
	t.Helper()
	acknowledged := uint64(l.Answers())
	t.Logf("ledger: %d events acknowledged", acknowledged)
	for _, address := range addresses {
		c, err := events.NewClient([]string{address}, events.ClientOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		read := uint64(0)
		for e, err := range c.Replay(ctx, numberedTopic, 1) {
			var n uint64
			if err == nil {
				err = e.Decode(&n)
			}
			if read++; err != nil || n != read || e.Number != read {
				t.Fatalf("offset %d at %s: got event %d at offset %d, %v", read, address, n, e.Number, err)
			}
		}
		if read < acknowledged {
			t.Errorf("%s has %d of %d acknowledged events", address, read, acknowledged)
		}
	}
}
