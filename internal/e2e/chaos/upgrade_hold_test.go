//go:build upgrade

package chaos

import (
	"context"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e/releases"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e/workload"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// TestUpgradeWithHold tries this release on all nodes of a cluster of 0.4, takes them all back, and
// then upgrades for good.  Clients write all the time.
func TestUpgradeWithHold(t *testing.T) {
	const oldFormat = 6
	old, present := releases.Program(t, "0.4"), e2e.Program(t)
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	u := startUpgrade(t, old, present)
	published := newNumberedEvents(ctx, t, u.Addresses())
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
	restartAll := func(program string, flags ...string) {
		t.Helper()
		u.Flags = flags
		for i := range u.Size() {
			u.stop(t, i)
			u.launch(ctx, t, i, program)
			u.lead(ctx, t, i)
		}
	}
	statusSaysHeld := func() bool {
		out, err := exec.CommandContext(ctx, present, "status", "--ns", strings.Join(u.Addresses(), ",")).CombinedOutput()
		t.Logf("status: %v\n%s", err, out)
		return err == nil && strings.Contains(string(out), "--hold-format")
	}
	mustWork(oldFormat)

	t.Log("all nodes are upgraded with the hold")
	restartAll(present, "--hold-format")
	eventually(t, "a healthy status that names the hold", statusSaysHeld)
	lock, err := u.ns.Lock(ctx, "held", naming.LockOptions{TTL: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	if err := retryFirstEvent(ctx, t, published.client, "held"); err == nil || !strings.Contains(err.Error(), "--hold-format") {
		t.Errorf("a feature of the new format: got %v, want an error that names the hold", err)
	}
	u.awaitSnapshots(ctx, t, published.client)
	mustWork(oldFormat)

	t.Log("all nodes go back")
	restartAll(old)
	mustWork(oldFormat)
	if status, err := published.client.TopicStatus(ctx, numberedTopic); err != nil || len(status.Subscriptions) != 1 {
		t.Errorf("the subscription from the trial: got %+v, %v", status, err)
	}

	t.Log("the upgrade is repeated, and finished as the status advises")
	restartAll(present, "--hold-format")
	mustWork(oldFormat)
	restartAll(present)
	eventually(t, "the new format", func() bool { return u.format(ctx, t) == fsm.Format })
	mustWork(fsm.Format)
	if statusSaysHeld() {
		t.Error("the status still names the hold")
	}
	if err := retryFirstEvent(ctx, t, published.client, "finished"); err != nil {
		t.Errorf("a feature of the new format: %v", err)
	}

	stopWriting()
	writers.Wait()
	u.ledger.Check(t, at(u.Addresses()...))
	published.audit(ctx, t, u.Addresses())
	if holder, held, err := u.ns.Holder(ctx, "held"); err != nil || !held || holder.Fence != lock.Fence {
		t.Errorf("the lock: got %+v, %v, want fencing token %d", holder, err, lock.Fence)
	}
	workload.CheckStates(t, at(u.Addresses()...))
}

// retryFirstEvent uses a feature of log format 7 with a new subscription.
func retryFirstEvent(ctx context.Context, t *testing.T, c *events.Client, name string) error {
	t.Helper()
	s, err := c.SubscribeDurable(ctx, numberedTopic, name, events.DurableOptions{From: 1})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	e, err := s.Next(ctx)
	if err != nil {
		t.Fatal(err)
	}
	return s.Retry(ctx, e, time.Minute)
}

// awaitSnapshots writes until each node has taken a new snapshot.
func (u *upgrade) awaitSnapshots(ctx context.Context, t *testing.T, c *events.Client) {
	t.Helper()
	if err := c.CreateTopic(ctx, "filler", events.TopicOptions{MaxBytes: 1 << 20}); err != nil {
		t.Fatal(err)
	}
	snapshotsOf := func(i int) []string {
		paths, _ := filepath.Glob(filepath.Join(u.DataDir(i), "snapshots", "*[0-9]", "state.bin")) // not those that end with .tmp
		return paths
	}
	var before [][]string
	for i := range u.Size() {
		before = append(before, snapshotsOf(i))
	}
	for i := range u.Size() {
		for slices.Equal(snapshotsOf(i), before[i]) {
			if _, err := c.Append(ctx, "filler", events.NewEvent{Message: make([]byte, 1_000_000)}); err != nil {
				t.Fatal(err)
			}
		}
	}
}
