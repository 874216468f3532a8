package backups

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/backupname"
)

// saverOnDisk returns a saver that has a disk of that size to itself.
func saverOnDisk(t *testing.T, size int64) *Saver {
	s := &Saver{cluster: ownCluster, Dir: t.TempDir(), Keep: 24, Logger: slog.New(slog.DiscardHandler)}
	s.space = func(string) (int64, int64, error) { return size, size - s.sizeOf(s.files()), nil }
	return s
}

func TestSaverRemovesOnlyAbandonedFiles(t *testing.T) {
	t.Parallel()
	s := saverOnDisk(t, 1<<20)
	began := time.Now().Add(-2 * time.Hour)
	path := filepath.Join(s.Dir, backupname.At(began))
	stale, fresh := path+".1.tmp", path+".2.tmp"
	_, err := Save(path, func(w io.Writer) error {
		b, _ := emptyBackup(t.Context())
		_, err := b.WriteTo(w)
		return errors.Join(err, os.WriteFile(stale, nil, 0o600), os.WriteFile(fresh, nil, 0o600),
			os.Chtimes(stale, began, began), os.Chtimes(w.(*os.File).Name(), began, began),
			s.save(t.Context(), emptyBackup))
	})
	if err != nil {
		t.Fatalf("the slow writer: %v", err)
	}
	if got := names(t, s.Dir); len(got) != 3 || got[1] != filepath.Base(fresh) {
		t.Errorf("got %v, want two backups and the fresh file", got)
	}
}

func TestSaverStopsWhenRemovalFreesNothing(t *testing.T) {
	t.Parallel()
	s := saverOnDisk(t, 0)
	free := int64(0)
	s.space = func(string) (int64, int64, error) { return 0, free, nil }
	addBackups(t, s.Dir, fileOf(t, ownCluster, 10_000), -5*time.Hour, -4*time.Hour, -3*time.Hour, -2*time.Hour, -time.Hour)
	for _, step := range []struct{ free, want int }{{0, 4}, {100, 4}, {10_000, 3}} {
		free = int64(step.free)
		err := s.makeRoom(15_000)
		if got := names(t, s.Dir); !errors.Is(err, errNoRoom) || len(got) != step.want {
			t.Fatalf("%+v: got %v, %v", step, got, err)
		}
	}
}

func TestSaverMakesRoomForTheState(t *testing.T) {
	t.Parallel()
	noise := make([]byte, 20_000)
	rand.Read(noise)
	v := viewAfter(t, fsm.Command{Kind: fsm.KindRegister, Name: "n", URI: string(noise)})
	// The second disk cannot keep its reserve, but the state fits.
	for size, ages := range map[int64][]time.Duration{110_000: {-2 * time.Hour, -time.Hour}, 75_000: {-time.Hour}} {
		s := saverOnDisk(t, size)
		addBackups(t, s.Dir, fileOf(t, ownCluster, 50_000), ages...)
		err := s.save(t.Context(), func(context.Context) (*Backup, error) { return &Backup{View: v, Events: &oneEvent{}}, nil })
		if got := names(t, s.Dir); err != nil || len(got) != 2 {
			t.Errorf("%d bytes: got %v, %v, want an old backup and the new one", size, got, err)
		}
	}
}

func TestSaverKeepsNewestFromTheFuture(t *testing.T) {
	t.Parallel()
	s := saverOnDisk(t, 0)
	add := func(revision int, at time.Duration) string {
		commands := slices.Repeat([]fsm.Command{{Kind: fsm.KindRegister, Name: "n", URI: "u"}}, revision)
		var file bytes.Buffer
		if _, err := (&Backup{View: viewAfter(t, commands...)}).WriteTo(&file); err != nil {
			t.Fatal(err)
		}
		return addBackups(t, s.Dir, file.Bytes(), at)[0]
	}
	add(1, 3*time.Hour)
	want := []string{add(2, -time.Hour), add(3, 2*time.Hour)}
	full := s.sizeOf(s.files())
	s.space = func(string) (int64, int64, error) { return 0, full - s.sizeOf(s.files()), nil }
	err := s.makeRoom(1)
	if got := names(t, s.Dir); err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v, want %v", got, err, want)
	}
}
