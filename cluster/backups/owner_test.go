package backups

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/backupname"
)

// addStrangers writes files that no saver of ownCluster may count or remove.
func addStrangers(t *testing.T, dir string) (added []string) {
	t.Helper()
	own, lost := fileOf(t, ownCluster, 10_000), fileOf(t, "c-lost", 10_000)
	newer := slices.Clone(own)
	newer[len(backupMagic)-1]++
	added = addBackups(t, dir, lost, -9*time.Hour, -time.Second, 0, 700*time.Hour)
	for i, unreadable := range [][]byte{nil, own[:len(own)-1], newer} {
		added = append(added, addBackups(t, dir, unreadable, -time.Duration(i+1)*time.Minute)...)
	}
	began := time.Now().Add(-8 * time.Hour)
	unrenamed := filepath.Join(dir, backupname.At(began)+".1.tmp")
	if err := errors.Join(os.WriteFile(unrenamed, lost, 0o600), os.Chtimes(unrenamed, began, began)); err != nil {
		t.Fatal(err)
	}
	return append(added, filepath.Base(unrenamed))
}

func TestSaverLeavesBackupsOfOthersAlone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &Saver{Dir: t.TempDir(), Every: time.Hour, Keep: 1, Logger: slog.New(slog.DiscardHandler)}
		strangers := addStrangers(t, s.Dir)
		go s.Run(t.Context(), inOwnCluster, emptyBackup)
		synctest.Wait()
		if got := names(t, s.Dir); len(got) != len(strangers)+1 {
			t.Fatalf("got %v, want %v and a backup that was saved at once", got, strangers)
		}
		synctest.Sleep(5 * time.Hour)
		if got := names(t, s.Dir); len(got) != len(strangers)+1 {
			t.Errorf("got %v, want %v and one backup", got, strangers)
		}
		counts := map[string]int{}
		for _, set := range s.Others() {
			counts[set.Cluster] = len(set.Files)
		}
		if len(counts) != 2 || counts["c-lost"] != 5 || counts[""] != 3 {
			t.Errorf("others: got %+v, want 5 files of c-lost and 3 unreadable ones", s.Others())
		}

		for _, name := range strangers {
			if err := Remove(filepath.Join(s.Dir, name)); err != nil {
				t.Fatal(err)
			}
		}
		synctest.Sleep(othersPause)
		if got := s.Others(); len(got) != 0 {
			t.Errorf("others after their removal: got %+v", got)
		}
	})
}

func TestBackupsOfOthersDoNotSilenceTheAlert(t *testing.T) {
	t.Parallel()
	s := saverOnDisk(t, 0)
	addStrangers(t, s.Dir)
	if at := s.newest(); !at.IsZero() || s.Latest() != 0 {
		t.Errorf("got a newest backup at %v, want none", at)
	}
}

func TestSaverMakesNoRoomAtTheExpenseOfOthers(t *testing.T) {
	t.Parallel()
	s := saverOnDisk(t, 0)
	s.space = func(string) (int64, int64, error) { return 0, 0, nil }
	addStrangers(t, s.Dir)
	addBackups(t, s.Dir, fileOf(t, ownCluster, 10_000), -time.Hour)
	want := names(t, s.Dir)
	err := s.makeRoom(5000)
	if got := names(t, s.Dir); !errors.Is(err, errNoRoom) || !strings.Contains(err.Error(), "other clusters") || !slices.Equal(got, want) {
		t.Errorf("got %v, %v, want all of %v, and an error that names the cause", got, err, want)
	}
}

// A node that restarts must not save a backup just because it does not know its cluster yet.
func TestSaverWaitsForItsCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &Saver{Dir: t.TempDir(), Every: time.Hour, Keep: 1, Logger: slog.New(slog.DiscardHandler)}
		want := addBackups(t, s.Dir, fileOf(t, ownCluster, 0), 0)
		start := time.Now()
		clusterID := func() string {
			if time.Since(start) < time.Minute {
				return ""
			}
			return ownCluster
		}
		go s.Run(t.Context(), clusterID, emptyBackup)
		time.Sleep(30 * time.Minute)
		if got := names(t, s.Dir); !slices.Equal(got, want) || s.Latest() != start.Unix() {
			t.Errorf("got %v, the newest at %d, want %v", got, s.Latest(), want)
		}
	})
}

func TestSaverReplacesNoBackupOfTheSameSecond(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := saverOnDisk(t, 1<<30)
		theirs := fileOf(t, "c-other", 0)
		name := addBackups(t, s.Dir, theirs, 0)[0]
		err := s.save(t.Context(), emptyBackup)
		if got, _ := os.ReadFile(filepath.Join(s.Dir, name)); err != nil || !bytes.Equal(got, theirs) || len(s.files()) != 1 {
			t.Errorf("got %v, %v, want the other cluster's backup and a new one", names(t, s.Dir), err)
		}
	})
}

func TestSaverKeepsItsPaceIfItCannotRecognizeItsBackups(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &Saver{Dir: t.TempDir(), Every: time.Hour, Keep: 1, Logger: slog.New(slog.DiscardHandler)}
		go s.Run(t.Context(), func() string { return "c-other" }, emptyBackup)
		time.Sleep(90 * time.Minute)
		if got := names(t, s.Dir); len(got) != 2 {
			t.Errorf("got %v, want two backups", got)
		}
	})
}
