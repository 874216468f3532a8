package backups

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/storage"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/backupname"
)

const ownCluster = "c-own"

func inOwnCluster() string { return ownCluster }

// emptyView returns the state of a cluster that has only its id.
func emptyView(cluster string) *fsm.View { return fsm.New().View().ForNewCluster(cluster, 0) }

func emptyBackup(context.Context) (*Backup, error) {
	return &Backup{View: emptyView(ownCluster), Saved: time.Now()}, nil
}

// fileOf returns a backup of a cluster.  Padding brings it to at least size bytes, and breaks its checksum.
func fileOf(t *testing.T, cluster string, size int) []byte {
	t.Helper()
	var file bytes.Buffer
	if _, err := (&Backup{View: emptyView(cluster)}).WriteTo(&file); err != nil {
		t.Fatal(err)
	}
	return slices.Insert(file.Bytes(), file.Len()-backupTrailer, make([]byte, max(size-file.Len(), 0))...)
}

func names(t *testing.T, dir string) (found []string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		found = append(found, e.Name())
	}
	return found
}

// TestSaver runs two nodes with one directory for five and a half hours.  For the first minutes
// there is no leader.
func TestSaver(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "backups")
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		start := time.Now()
		backup := func(ctx context.Context) (*Backup, error) {
			if time.Since(start) < 5*time.Minute {
				return nil, errors.New("no leader")
			}
			return emptyBackup(ctx)
		}
		newSaver := func() *Saver {
			return &Saver{Dir: dir, Every: time.Hour, Keep: 3, Logger: slog.New(slog.DiscardHandler)}
		}
		one, two := newSaver(), newSaver()
		go one.Run(ctx, inOwnCluster, backup)
		time.Sleep(10 * time.Minute)
		if got := names(t, dir); len(got) != 1 || one.Latest() == 0 {
			t.Errorf("after ten minutes: got %v, newest at %d, want one backup", got, one.Latest())
		}
		leftover := backupname.At(start) + ".123.tmp"
		for _, name := range []string{leftover, "notes"} {
			if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		go two.Run(ctx, inOwnCluster, backup)
		time.Sleep(5*time.Hour + 20*time.Minute)
		cancel()
		synctest.Wait()

		got := names(t, dir)
		if age := time.Since(one.newest()); len(got) != 4 || got[0] != "notes" || age > time.Hour+4*time.Minute || slices.Contains(got, leftover) {
			t.Fatalf("got %v, the newest %v old, want three backups and the notes", got, age)
		}
		for _, name := range got[1:] {
			if _, err := Read(filepath.Join(dir, name)); err != nil || !strings.HasSuffix(name, ".backup") {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

// TestSaverMakesRoom has a disk that has room for three backups, apart from what events need, and
// then for none.
func TestSaverMakesRoom(t *testing.T) {
	t.Parallel()
	event := make([]byte, 50_000)
	rand.Read(event) // so that it cannot be compressed
	v, each := viewWithEvent(t, event), int64(len(event))
	size := 100 * each
	dir, room := t.TempDir(), 2*storage.Reserve(size)+3*each+each/2
	s := &Saver{cluster: ownCluster, Dir: dir, Keep: 24, Logger: slog.New(slog.DiscardHandler)}
	s.space = func(string) (int64, int64, error) {
		saved := len(names(t, dir)) - 1 // one of the files is being written
		return size, room - each*int64(saved), nil
	}
	var events []*oneEvent
	synctest.Test(t, func(t *testing.T) {
		backup := func(context.Context) (*Backup, error) {
			b := &Backup{View: v, Saved: time.Now(), Events: &oneEvent{bytes: event}}
			events = append(events, b.Events.(*oneEvent))
			return b, nil
		}
		for range 5 {
			if err := s.save(t.Context(), backup); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Hour)
		}
		if got := names(t, dir); len(got) != 3 {
			t.Errorf("got %v, want three backups", got)
		}
		room = 0
		if err := s.save(t.Context(), backup); err == nil || !strings.Contains(err.Error(), "no room") {
			t.Errorf("no room: got %v", err)
		}
		if got := names(t, dir); len(got) != 3 {
			t.Errorf("without room: got %v, want the same three backups", got)
		}
	})
	for i, e := range events {
		if e.released == 0 {
			t.Errorf("the events of backup %d are held for ever", i)
		}
	}
}

// TestSaverIgnoresOtherFiles checks that the files of others are neither counted nor removed.
func TestSaverIgnoresOtherFiles(t *testing.T) {
	t.Parallel()
	s := &Saver{cluster: ownCluster, Dir: t.TempDir()}
	old := []string{"pyro-20260101T000000Z.backup", "pyro-20260102T000000Z.backup.123.tmp"}
	want := []string{"pyro-0.5.tar.gz", "pyro-20260101T000000Z.backup.gpg", "pyro-20260103T000000Z.backup", "pyro-before-upgrade.backup"}
	for _, name := range slices.Concat(old, want) {
		if err := os.WriteFile(filepath.Join(s.Dir, name), fileOf(t, ownCluster, 0), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.prune(1); err != nil {
		t.Fatal(err)
	}
	if got := names(t, s.Dir); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// addBackups writes files that are named like backups of these times from now, and returns the names.
func addBackups(t *testing.T, dir string, content []byte, times ...time.Duration) (added []string) {
	t.Helper()
	for _, d := range times {
		name := backupname.At(time.Now().Add(d))
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
			t.Fatal(err)
		}
		added = append(added, name)
	}
	return added
}

// viewAfter returns the state after these commands.
func viewAfter(t *testing.T, commands ...fsm.Command) *fsm.View {
	t.Helper()
	s := fsm.New()
	entry, err := fsm.EncodeEntry(append([]fsm.Command{{Kind: fsm.KindInit, ClusterID: ownCluster}}, commands...))
	if err == nil {
		_, err = s.Apply(1, entry)
	}
	if err != nil {
		t.Fatal(err)
	}
	return s.View()
}

func viewWithEvent(t *testing.T, data []byte) *fsm.View {
	t.Helper()
	return viewAfter(t, fsm.Command{Kind: fsm.KindSetFormat, Format: fsm.Format}, fsm.Command{Kind: fsm.KindPutTopic, Name: "t"},
		fsm.Command{Kind: fsm.KindAppend, Name: "t", Events: []fsm.NewEvent{{Data: data}}})
}

func TestSaverCountsCompressedBytes(t *testing.T) {
	t.Parallel()
	zeros := make([]byte, 200_000)
	v := viewWithEvent(t, zeros)
	s := &Saver{cluster: ownCluster, Dir: t.TempDir(), Keep: 24, Logger: slog.New(slog.DiscardHandler)}
	s.space = func(string) (int64, int64, error) { return 500_000, 200_000, nil }
	addBackups(t, s.Dir, fileOf(t, ownCluster, 100_000), -3*time.Hour, -2*time.Hour, -time.Hour)
	err := s.save(t.Context(), func(context.Context) (*Backup, error) {
		return &Backup{View: v, Events: &oneEvent{bytes: zeros}}, nil
	})
	if got := names(t, s.Dir); err != nil || len(got) != 4 {
		t.Errorf("got %v, %v, want the three old backups and a new one", got, err)
	}
}

func TestSaverWithNamesFromTheFuture(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		s := &Saver{Dir: t.TempDir(), Every: time.Hour, Keep: 2, Logger: slog.New(slog.NewTextHandler(&log, nil))}
		future := addBackups(t, s.Dir, fileOf(t, ownCluster, 0), 700*time.Hour, 701*time.Hour)
		start := time.Now()
		go s.Run(t.Context(), inOwnCluster, func(ctx context.Context) (*Backup, error) {
			if time.Since(start) < time.Minute {
				return nil, errors.New("no leader")
			}
			return emptyBackup(ctx)
		})
		synctest.Wait()
		if got := names(t, s.Dir); s.Latest() != 0 || !slices.Equal(got, future) {
			t.Errorf("before the first backup: got %v, the newest at %d", got, s.Latest())
		}
		synctest.Sleep(time.Minute)
		want := []string{"pyro-20000101T000100Z.backup", future[1]}
		if got := names(t, s.Dir); s.Latest() != time.Now().Unix() || !slices.Equal(got, want) {
			t.Errorf("got %v, the newest at %d, want %v", got, s.Latest(), want)
		}
		if !strings.Contains(log.String(), future[1]) {
			t.Errorf("no warning names %s:\n%s", future[1], &log)
		}
	})
}
