package backups

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

func TestNewest(t *testing.T) {
	t.Parallel()
	good := smallBackup(t, true)
	torn := good[:len(good)-1]
	var other bytes.Buffer
	if _, err := (&Backup{View: fsm.New().View()}).WriteTo(&other); err != nil {
		t.Fatal(err)
	}
	name := func(hour int) string { return fmt.Sprintf("pyro-20260101T%02d0000Z.backup", hour) }
	for _, tt := range []struct {
		name          string
		files         [][]byte // oldest first
		want, wantErr string
	}{
		{"one cluster", [][]byte{good, good}, name(1), ""},
		{"an old one is damaged", [][]byte{torn, good}, name(1), ""},
		{"none", nil, "", "no scheduled backup"},
		{"the only one is damaged", [][]byte{torn}, "", ErrUnusable.Error()},
		{"the newest is damaged", [][]byte{good, torn}, "", name(0) + " (cluster c-1"},
		{"an empty cluster came later", [][]byte{good, good, other.Bytes()}, "", name(1) + " (cluster c-1"},
	} {
		dir := t.TempDir()
		files := map[string][]byte{name(9) + ".1.tmp": torn, "trial.backup": good}
		for i, content := range tt.files {
			files[name(i)] = content
		}
		for name, content := range files {
			if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		path, err := Newest(dir)
		if _, got := filepath.Split(path); got != tt.want || !strings.Contains(fmt.Sprint(err), tt.wantErr) {
			t.Errorf("%s: got %q, %v, want %q, %s", tt.name, got, err, tt.want, tt.wantErr)
		}
	}
}

func TestNewestWithWrongClock(t *testing.T) {
	t.Parallel()
	atRevision := func(n int) []byte {
		var b bytes.Buffer
		v := viewAfter(t, slices.Repeat([]fsm.Command{{Kind: fsm.KindNoop}}, n)...)
		if _, err := (&Backup{View: v}).WriteTo(&b); err != nil {
			t.Fatal(err)
		}
		return b.Bytes()
	}
	for _, tt := range []struct {
		name         string
		past, future []byte
		want         string // empty for an error
	}{
		{"the node's clock was ahead", atRevision(2), atRevision(1), "past"},
		{"this clock is behind", atRevision(1), atRevision(2), "future"},
		{"the newest from the past is damaged", nil, atRevision(1), ""},
		{"the one from the future is damaged", atRevision(1), nil, ""},
	} {
		dir := t.TempDir()
		paths := map[string]string{
			"past":   filepath.Join(dir, addBackups(t, dir, tt.past, -time.Hour)[0]),
			"future": filepath.Join(dir, addBackups(t, dir, tt.future, time.Hour)[0]),
		}
		if got, err := Newest(dir); got != paths[tt.want] {
			t.Errorf("%s: got %q, %v, want %q", tt.name, got, err, paths[tt.want])
		}
	}
}
