package cluster

import (
	"errors"
	"io"
	"os"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/storage"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// The leader gave up on a snapshot, and the network delivers it after the follower has applied
// later entries.
func TestLateSnapshotLeavesStateAlone(t *testing.T) {
	t.Parallel()
	for name, installed := range map[string]bool{"the retry was installed": true, "the log was enough": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simulate(t, func(t *testing.T) {
				f := newFollower(t)
				if installed {
					f.mustAccept(f.install(4, 3, strings.NewReader(f.snapshot(4))))
				} else {
					f.mustAccept(f.append(0, 3, 2, 2, 2, 2))
				}
				f.mustAccept(f.append(4, 3, 2, 3, 3))
				time.Sleep(4 * time.Second)
				f.mustAccept(f.install(4, 3, strings.NewReader(f.snapshot(4))))
				synctest.Wait()
				f.expect(2, 2, 2, 2, 2, 3, 3)
			})
		})
	}
}

// Raft takes the members from a snapshot, and does not read the entries after it again.
func TestLateSnapshotLeavesMembersAlone(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		f := newFollower(t)
		members := raft.Configuration{Servers: []raft.Server{{ID: "leader", Address: "h:1"}}}
		entries := append(f.entries(1, 2, 2, 2, 2),
			&raft.Log{Index: 5, Term: 2, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(members)})
		f.mustAccept(f.call("uncommitted entries", &raft.AppendEntriesRequest{RPCHeader: leaderHeader, Term: 2, Entries: entries}, nil))
		f.mustAccept(f.install(4, 2, strings.NewReader(f.snapshot(4))))
		if got := f.raft.GetConfiguration().Configuration().Servers; len(got) != 1 {
			t.Errorf("members: got %v, want those of entry 5", got)
		}
	})
}

// A follower whose disk is slower than the leader's timeout gets the same snapshot several times.
func TestResentSnapshotIsInstalledOnce(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		written := 0
		f := newFollower(t, func(o *Options) { o.Observer.Snapshot = func(time.Duration, int64, error) { written++ } })
		for range 5 {
			time.Sleep(3 * time.Second)
			f.mustAccept(f.install(4, 3, strings.NewReader(f.snapshot(4))))
		}
		f.mustAccept(f.append(4, 3, 2, 3, 3))
		synctest.Wait()
		f.expect(2, 2, 2, 2, 2, 3, 3)
		if written != 1 {
			t.Errorf("snapshots written: got %d, want 1", written)
		}
	})
}

func TestStateMachineRefusesOlderSnapshot(t *testing.T) {
	t.Parallel()
	f := &follower{t: t}
	var failed error
	f.machine = newMachine(func(err error) { failed = err }, func(*fsm.View) {})
	f.machine.ApplyBatch(f.entries(1, 2, 2, 2))
	err := f.machine.Restore(io.NopCloser(strings.NewReader(f.snapshot(2))))
	if !errors.Is(err, ErrDiverged) || !errors.Is(failed, ErrDiverged) {
		t.Errorf("restore: got %v, and the node stops with %v; want %v", err, failed, ErrDiverged)
	}
	f.expect(2, 2, 2)
}

func TestFollowerVotesWhileSnapshotStalls(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		f := newFollower(t)
		rest, sender := io.Pipe()
		install := f.install(4, 2, io.MultiReader(strings.NewReader(f.snapshot(4)[:30]), rest))
		time.Sleep(time.Second)
		vote := f.call("vote", &raft.RequestVoteRequest{RPCHeader: leaderHeader, Term: 3}, nil)
		synctest.Wait()
		select {
		case a := <-vote.answer:
			if !a.Response.(*raft.RequestVoteResponse).Granted {
				t.Errorf("vote: got %+v, want it granted", a.Response)
			}
		default:
			t.Error("no vote while the snapshot stalls")
			defer func() { <-vote.answer }()
		}
		sender.CloseWithError(os.ErrDeadlineExceeded)
		if a := <-install.answer; !errors.Is(a.Error, os.ErrDeadlineExceeded) {
			t.Errorf("stalled snapshot: got %v, want %v", a.Error, os.ErrDeadlineExceeded)
		}
	})
}

func TestIncompleteSnapshotIsRefused(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		f := newFollower(t)
		for _, body := range []io.Reader{strings.NewReader(f.snapshot(4)[:30]), iotest.ErrReader(io.ErrClosedPipe)} {
			if a := <-f.install(4, 2, body).answer; a.Error == nil {
				t.Errorf("incomplete snapshot: got %+v, want an error", a.Response)
			}
		}
		f.mustAccept(f.install(4, 2, strings.NewReader(f.snapshot(4))))
		f.expect(2, 2, 2, 2)
	})
}

// A node finishes its own snapshot after it has installed a newer one of the leader.
func TestOwnSnapshotDoesNotSupersedeLeaders(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		f := newFollower(t)
		f.mustAccept(f.append(0, 3, 2, 2))
		synctest.Wait()
		own, err := f.machine.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		sink, err := f.snapshots.Create(1, 2, 2, raft.Configuration{}, 0, f.transport)
		if err != nil {
			t.Fatal(err)
		}
		f.mustAccept(f.install(5, 3, strings.NewReader(f.snapshot(5))))
		if err := own.Persist(sink); err == nil {
			t.Error("older snapshot: got nil, want an error, or raft takes it for the newest")
		}
		own.Release()
		if got := f.snapshots.End().Index; got != 5 {
			t.Errorf("newest snapshot: got entry %d, want 5", got)
		}
		f.mustAccept(f.append(5, 3, 3, 3))
		synctest.Wait()
		f.expect(2, 2, 2, 2, 2, 3, 3)
	})
}

// Raft records its own snapshot after the sink is closed.  A snapshot of the leader must not get in
// between.
func TestLeadersSnapshotWaitsUntilOwnIsRecorded(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		f := newFollower(t)
		f.mustAccept(f.append(0, 3, 2, 2))
		synctest.Wait()
		own, err := f.machine.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		sink, err := f.snapshots.Create(1, 2, 2, raft.Configuration{}, 0, f.transport)
		if err != nil {
			t.Fatal(err)
		}
		if err := own.Persist(sink); err != nil {
			t.Fatal(err)
		}
		install := f.install(5, 3, strings.NewReader(f.snapshot(5)))
		synctest.Wait()
		if got := f.snapshots.End().Index; got != 2 {
			t.Errorf("newest snapshot before the release: got entry %d, want 2", got)
		}
		own.Release()
		f.mustAccept(install)
		f.expect(2, 2, 2, 2, 2)
	})
}

// The log is gone once the leader's snapshot is on disk.  A node that then cannot load the snapshot
// must not accept the entries after it.
func TestUnloadableSnapshotStopsNode(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		var f *follower
		f = newFollower(t, func(o *Options) {
			o.Observer.Snapshot = func(time.Duration, int64, error) {
				if err := os.RemoveAll(f.dir.File(storage.SnapshotDir)); err != nil {
					t.Error(err)
				}
			}
		})
		var failed error
		f.snapshots.Fail = func(err error) { failed = err }
		if a := <-f.install(4, 3, strings.NewReader(f.snapshot(4))).answer; a.Error == nil {
			t.Errorf("snapshot that cannot be opened: got %+v, want an error", a.Response)
		}
		if failed == nil {
			t.Error("the node goes on, want it to stop")
		}
	})
}
