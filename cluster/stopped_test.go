package cluster

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/storage"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// contents returns the files below a directory, and when they were changed.
func contents(t testing.TB, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err == nil && !d.IsDir() {
			var b []byte
			b, err = os.ReadFile(path)
			files[path] = string(b)
		}
		if err == nil {
			files[path] += info.ModTime().String()
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// readUnchanged reads a stopped node's directory, in which nothing may change.
func readUnchanged(t testing.TB, dir string) (*Stopped, error) {
	t.Helper()
	before := contents(t, dir)
	s, err := ReadStopped(dir)
	if !maps.Equal(before, contents(t, dir)) {
		t.Errorf("%s has changed", dir)
	}
	return s, err
}

func TestReadStopped(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T) {
		simulate(t, func(t *testing.T) {
			o := dataOf(t)
			s, err := readUnchanged(t, o.DataDir)
			if err != nil {
				t.Fatal(err)
			}
			if s.View.Count() != 300 || s.Snapshot == 0 || s.Last < 300 || s.Diverged || len(s.Voters) != 1 || s.Voters[0] != s.Node {
				t.Errorf("got %d names, snapshot %d, %+v", s.View.Count(), s.Snapshot, s)
			}
			if age := time.Since(s.Written); age < 0 || age > time.Hour {
				t.Errorf("last entry was written %v ago", age)
			}
			n := open(t, o)
			if _, err := ReadStopped(o.DataDir); !errors.Is(err, ErrInUse) {
				t.Errorf("while the node runs: got %v, want %v", err, ErrInUse)
			}
			n.Close()

			// A copy without the lock file, in which a crash has left a part of a snapshot.
			if err := os.Remove(filepath.Join(o.DataDir, storage.LockFile)); err != nil {
				t.Fatal(err)
			}
			if err := os.Mkdir(filepath.Join(o.DataDir, storage.SnapshotDir, "1-2-3.tmp"), 0o700); err != nil {
				t.Fatal(err)
			}
			if s, err := readUnchanged(t, o.DataDir); err != nil || s.View.Count() != 300 {
				t.Errorf("copy: got %+v, %v", s, err)
			}
		})
	})
}

func TestReadStoppedWithoutData(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		dir := t.TempDir()
		for _, path := range []string{dir, filepath.Join(dir, "missing")} {
			if _, err := ReadStopped(path); !errors.Is(err, ErrNoNode) {
				t.Errorf("%s: got %v, want %v", path, err, ErrNoNode)
			}
		}
		// A node that was never in a cluster.
		n := open(t, testOptions(t, "127.0.0.1:0", 0, nil))
		n.Close()
		if s, err := readUnchanged(t, n.opts.DataDir); err != nil || s.Node != n.ID() || s.Cluster != "" || s.Last != 0 {
			t.Errorf("fresh node: got %+v, %v", s, err)
		}
	})
}

// TestReadDiverged: the log contradicts the snapshot, which a start repairs.
func TestReadDiverged(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T) {
		simulate(t, func(t *testing.T) {
			o := dataOf(t)
			s, err := ReadStopped(o.DataDir)
			if err != nil {
				t.Fatal(err)
			}
			d, err := openDisk(&o)
			must(t, err)
			must(t, d.Log.StoreLog(&raft.Log{Index: s.Snapshot, Term: s.Term + 1, Type: raft.LogNoop}))
			d.Close()
			got, err := readUnchanged(t, o.DataDir)
			if err != nil || !got.Diverged || got.Last != s.Snapshot || got.View.Count() == 0 {
				t.Errorf("got %+v, %v", got, err)
			}
		})
	})
}

// TestStoppedEvents damages a file of events.
func TestStoppedEvents(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		n := newCluster(t, 1)[0]
		for _, topic := range []string{"good", "bad", "gone"} {
			apply(t, n, fsm.Command{Kind: fsm.KindPutTopic, Name: topic})
			publish(t, n, topic, "event")
		}
		takeSnapshot(t, n)
		bad := filepath.Join(filesOf(n, "bad"), fmt.Sprintf("%016x", 1))
		publish(t, n, "bad", "after the snapshot")
		apply(t, n, fsm.Command{Kind: fsm.KindRemoveTopics, Names: []string{"gone"}})
		n.Close()
		for _, want := range []int{0, 1} {
			if s, err := ReadStopped(n.opts.DataDir); err != nil || s.BadSegments != want {
				t.Errorf("got %+v, %v, want %d bad segments", s, err, want)
			}
			overwrite(t, bad, func(b []byte) []byte { b[len(b)/3] ^= 1; return b })
		}
	})
}
