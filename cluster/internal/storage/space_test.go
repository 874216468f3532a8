package storage

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestWatchSpace(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const size = 1000
		frees := []int64{500, 101, 99, 98, 60, 49, 48, 10, 0, 0, 100, 500, 50}
		var log bytes.Buffer
		ctx, cancel := context.WithTimeout(t.Context(), time.Duration(len(frees)+2)*spaceInterval+time.Second)
		defer cancel()
		i := -1
		WatchSpace(ctx, slog.New(slog.NewTextHandler(&log, nil)), func() (int64, int64, error) {
			if i++; i >= len(frees) {
				return 0, 0, errors.New("no such disk")
			}
			return size, frees[i], nil
		})
		var got []string
		for line := range strings.Lines(log.String()) {
			level, _, _ := strings.Cut(line[strings.Index(line, "level=")+6:], " ")
			free, _, _ := strings.Cut(line[strings.Index(line, "free_bytes=")+11:], " ")
			got = append(got, level+" "+free)
		}
		if want := "WARN 99,WARN 49,WARN 10,WARN 0,INFO 100,WARN 50"; strings.Join(got, ",") != want {
			t.Errorf("got %q, want %s", got, want)
		}
	})
}

func TestDiskSpace(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	size, free, err := DiskSpace(dir)
	if err != nil || free <= 0 || size < free {
		t.Errorf("got %d free of %d, %v", free, size, err)
	}
	if _, _, err := DiskSpace(filepath.Join(dir, "none")); err == nil {
		t.Error("no such directory: got no error")
	}
	if err := os.MkdirAll(filepath.Join(dir, "a", "b"), 0o700); err != nil {
		t.Fatal(err)
	}
	for i, name := range []string{"x", "a/y", "a/b/z"} {
		if err := os.WriteFile(filepath.Join(dir, name), make([]byte, 1<<i), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	d := DirSize{Path: dir}
	if got := d.Size(); got != 7 {
		t.Errorf("got %d bytes of data, want 7", got)
	}
	d.next, d.size = time.Now().Add(time.Hour), 5
	if got := d.Size(); got != 5 {
		t.Errorf("looked again too early: got %d bytes, want 5", got)
	}
}

// A large raft.db leaves room for the log only if the log is in it.
func TestGrowthBesideLargeFile(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), LogFile)
	must(t, os.WriteFile(path, nil, 0o600))
	must(t, os.Truncate(path, 200<<20))
	for kind, want := range map[Kind]int64{BoltDB: 16 << 20, WAL: 144 << 20} {
		if got := (&Log{Path: path, Kind: kind}).Growth(0); got != want {
			t.Errorf("%s: got %d bytes, want %d", kind, got, want)
		}
	}
}

func TestLogBytesIncludeJournals(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, name := range []string{"raft.db", "raft.db.journal0", "raft.db.journal31", "node.json"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("x"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if got := LogBytes(filepath.Join(dir, "raft.db")); got != 3 {
		t.Errorf("got %d bytes, want 3", got)
	}
}
