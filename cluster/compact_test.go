package cluster

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/storage"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
)

// These tests do not run in parallel with others: they keep the disk busy for so long that elections
// with short timeouts would not end.

// Few entries with much in them are a reason for a snapshot, too, and fewer if no more follow.
func TestSnapshotByBytes(t *testing.T) {
	tier.Long(t)
	eachStore(t, func(t *testing.T) {
		simulate(t, func(t *testing.T) {
			for _, bytes := range []int{storage.SnapshotBytes + 1<<20, 4 << 20} {
				taken := make(chan error, 100)
				n := newCluster(t, 1, func(_ int, o *Options) {
					o.Observer.Snapshot = func(_ time.Duration, _ int64, err error) { taken <- err }
				})[0]
				value := strings.Repeat("x", 400<<10)
				for i := range bytes / len(value) {
					c := fsm.Command{Kind: fsm.KindRegister, Name: fmt.Sprint("name", i%2), URI: value}
					if _, err := n.Apply(t.Context(), c); err != nil {
						t.Fatal(err)
					}
				}
				if err := <-taken; err != nil {
					t.Fatal(err)
				}
				if n.disk.Snapshots.End().Index == 0 {
					t.Errorf("no snapshot after %d bytes", bytes)
				}
			}
		})
	})
}

// Events are no reason to write the whole state, until the log is large.
func TestSnapshotWithEvents(t *testing.T) {
	eachStore(t, func(t *testing.T) {
		simulate(t, func(t *testing.T) {
			if storeFor(t, 0) == LogStoreBoltDB {
				tier.Long(t) // bbolt writes large entries several times
			}
			n := newCluster(t, 1)[0]
			apply(t, n, fsm.Command{Kind: fsm.KindPutTopic, Name: "t"})
			// An event that is in the log and not yet applied counts like any other entry.  So one must be
			// smaller than what makes an idle node take a snapshot.
			text := strings.Repeat("x", 256<<10)
			write := func(bytes int) {
				for range bytes / len(text) {
					publish(t, n, "t", text)
				}
			}
			write(storage.SnapshotBytes / 2)
			if end := n.disk.Snapshots.End(); n.compactor.IsDue(true) || end.Index > 0 {
				t.Errorf("after %d bytes of events: got a snapshot, or one is due; its last entry is %d", storage.SnapshotBytes/2, end.Index)
			}
			write(storage.SnapshotBytes / 2)
			eventually(t, "a snapshot", func() error {
				if n.disk.Snapshots.End().Index == 0 {
					return errors.New("none")
				}
				return nil
			})
			if got := n.machine.eventBytes(); got > storage.SnapshotBytes/2 {
				t.Errorf("bytes of events after the snapshot: got %d, want those since then", got)
			}
		})
	})
}

// A file that is mostly free is made small when the node starts, with all that is in it.
func TestLogShrinks(t *testing.T) {
	tier.Long(t)
	eachStore(t, func(t *testing.T) {
		simulate(t, func(t *testing.T) {
			n := newCluster(t, 1)[0]
			register(t, n, "a")
			n.Close()
			path := n.disk.Dir.File(storage.LogFile)
			s, err := raftboltdb.New(raftboltdb.Options{Path: path, MsgpackUseNewTimeFormat: true})
			if err != nil {
				t.Fatal(err)
			}
			const first = 1000
			for i := range 2 * storage.ShrinkAbove / (1 << 20) {
				if err := s.StoreLog(&raft.Log{Index: first + uint64(i), Data: make([]byte, 1<<20)}); err != nil {
					t.Fatal(err)
				}
			}
			if err := errors.Join(s.DeleteRange(first, math.MaxUint64), s.Close()); err != nil {
				t.Fatal(err)
			}
			before, err := os.Stat(path)
			if err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(path+".new", []byte("left over from a crash"), 0o600); err != nil {
				t.Fatal(err)
			}
			n = reopen(t, n)
			waitServing(t, n)
			mustSee(t, n, "a")
			after, err := os.Stat(path)
			if err != nil {
				t.Fatal(err)
			}
			if after.Size() > before.Size()/4 {
				t.Errorf("the log's file has %d bytes, want much less than the %d before", after.Size(), before.Size())
			}
			if _, err := os.Stat(path + ".new"); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("the copy: got %v, want none", err)
			}
		})
	})
}
