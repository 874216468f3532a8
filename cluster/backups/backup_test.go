package backups

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
)

// lost is what smallBackup says of an event.
var lost = cluster.LostEvents{Topic: "t", First: 1, Last: 1}

// oneEvent is the events of a state.
type oneEvent struct {
	bytes    []byte
	released int
}

func (e *oneEvent) Release() { e.released++ }

func (e *oneEvent) WriteEvents(w io.Writer) ([]cluster.LostEvents, error) {
	_, err := w.Write(e.bytes)
	return []cluster.LostEvents{lost}, err
}

// smallView returns a state with a name and a topic, and the bytes of the topic's event.
func smallView(t testing.TB) (v *fsm.View, event []byte) {
	t.Helper()
	s := fsm.New()
	s.Store(func(writes []fsm.Write) { event = bytes.Clone(writes[0].Data) })
	entry, err := fsm.EncodeEntry([]fsm.Command{
		{Kind: fsm.KindInit, ClusterID: "c-1"}, {Kind: fsm.KindRegister, Name: "n", URI: "u"}, {Kind: fsm.KindSetFormat, Format: fsm.Format},
		{Kind: fsm.KindPutTopic, Name: "t"}, {Kind: fsm.KindAppend, Name: "t", Events: []fsm.NewEvent{{Data: []byte("news")}}},
	})
	if err == nil {
		_, err = s.Apply(1, entry)
	}
	if err != nil {
		t.Fatal(err)
	}
	return s.View(), event
}

// smallBackup returns the bytes of one, with an event or without.
func smallBackup(t testing.TB, events bool) []byte {
	t.Helper()
	v, event := smallView(t)
	source := &Backup{View: v, Saved: time.Unix(1, 2)}
	if events {
		source.Events = &oneEvent{bytes: append([]byte{1}, event...)}
	}
	var b bytes.Buffer
	if n, err := source.WriteTo(&b); err != nil || n != int64(b.Len()) {
		t.Fatalf("write: got %d, %v, want %d", n, err, b.Len())
	}
	return b.Bytes()
}

func TestDamagedBackup(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, events := range []bool{false, true} {
		testDamagedBackup(t, events)
	}
}

func testDamagedBackup(t *testing.T, events bool) {
	whole := smallBackup(t, events)
	path := filepath.Join(t.TempDir(), "backup")
	read := func(b []byte) (*Backup, error) {
		if err := os.WriteFile(path, b, 0o600); err != nil {
			t.Fatal(err)
		}
		return Read(path)
	}
	b, err := read(whole)
	if err != nil {
		t.Fatal(err)
	}
	if _, ok := b.View.Entry("n"); !ok || b.View.ClusterID() != "c-1" || !b.Saved.Equal(time.Unix(1, 2)) {
		t.Errorf("got %+v", b)
	}
	topic, _ := b.View.Topic("t")
	if b.HasEvents != events || (topic.First == 1) != events || topic.Last != 1 || events && !slices.Equal(b.Lost, []cluster.LostEvents{lost}) {
		t.Errorf("events: got %+v with the topic %+v", b.Info, topic)
	}
	for i := range whole {
		if _, err := read(whole[:i]); !errors.Is(err, ErrUnusable) {
			t.Errorf("cut after %d of %d bytes: got %v", i, len(whole), err)
		}
		for bit := range 8 {
			flipped := bytes.Clone(whole)
			flipped[i] ^= 1 << bit
			if _, err := read(flipped); !errors.Is(err, ErrUnusable) {
				t.Errorf("bit %d of byte %d flipped: got %v", bit, i, err)
			}
		}
	}
	if _, err := read(append(bytes.Clone(whole), 0)); !errors.Is(err, ErrUnusable) {
		t.Errorf("a byte more: got %v", err)
	}
}

func TestFailedSaveLeavesTheOldFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path := filepath.Join(dir, "backup")
	whole := smallBackup(t, true)
	write := func(b []byte, err error) error {
		_, got := Save(path, func(w io.Writer) error { _, e := w.Write(b); return errors.Join(e, err) })
		return got
	}
	if err := write(whole, nil); err != nil {
		t.Fatal(err)
	}
	if err := write(whole[:100], nil); !errors.Is(err, ErrUnusable) {
		t.Errorf("a part of a backup: got %v, want %v", err, ErrUnusable)
	}
	if err := write(whole, io.ErrUnexpectedEOF); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("a stream that breaks: got %v", err)
	}
	if b, err := os.ReadFile(path); err != nil || !bytes.Equal(b, whole) {
		t.Errorf("the file changed: %d bytes, %v", len(b), err)
	}
	files, err := filepath.Glob(filepath.Join(dir, "*"))
	if err != nil || len(files) != 1 {
		t.Errorf("files: got %s, %v", strings.Join(files, " "), err)
	}
}

// TestRestore restores a backup, and one that was cut off, into directories that do not exist.
func TestRestore(t *testing.T) {
	t.Parallel()
	whole, dir := smallBackup(t, true), t.TempDir()
	restore := func(name string, b []byte) (string, error) {
		path, data := filepath.Join(dir, name), filepath.Join(dir, name+".data")
		if err := os.WriteFile(path, b, 0o600); err != nil {
			t.Fatal(err)
		}
		_, _, err := Restore(path, data)
		return data, err
	}
	data, err := restore("cut", whole[:len(whole)-1])
	if _, there := os.Stat(data); !errors.Is(err, ErrUnusable) || !errors.Is(there, os.ErrNotExist) {
		t.Errorf("a backup that was cut off: got %v; its directory: %v", err, there)
	}
	data, err = restore("whole", whole)
	if err != nil {
		t.Fatal(err)
	}
	if s, err := cluster.ReadStopped(data); err != nil || s.BadSegments != 0 || s.View.Count() != 1 {
		t.Errorf("restored: got %+v, %v", s, err)
	}
}
