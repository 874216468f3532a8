package audit

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func open(t *testing.T, path string) *Log {
	t.Helper()
	l, err := Open(path, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func closeLog(t *testing.T, l *Log) {
	t.Helper()
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
}

func read(t *testing.T, path string) []byte {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// write fills a log over two starts, the first of which ended in the midst of a line.
func write(t *testing.T, path string) {
	t.Helper()
	l := open(t, path)
	l.Judged(acl.Caller{Name: "joe", Address: "h:1"}, acl.Call, "bank.close", acl.Decision{})
	changes := []fsm.Change{
		{Kind: fsm.ChangeNameSet, Name: "x", Revision: 7, Time: 5, Actor: "joe@h:1", Entry: &fsm.Entry{URI: "PYRO:x@h:1"}},
		{Kind: fsm.ChangeMemberHealth, Name: "g", Revision: 8, Member: &fsm.Member{}}, // not written
		{Kind: fsm.ChangeDocument, Name: "acl", Revision: 9},
	}
	l.Changed(changes)
	closeLog(t, l)
	whole := read(t, path)
	if err := os.WriteFile(path, append(whole, `{"number":5,"ti`...), 0o600); err != nil {
		t.Fatal(err)
	}
	l = open(t, path)
	l.Changed(changes) // the node applies them again
	l.Changed([]fsm.Change{{Kind: fsm.ChangeNameRemoved, Name: "x", Revision: 10}})
	closeLog(t, l)
}

func TestLog(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "audit")
	write(t, path)
	s, err := Verify(path)
	if err != nil || s.Lines != 6 || s.First != 1 || s.Last != 6 {
		t.Errorf("got %+v, %v", s, err)
	}
	text := string(read(t, path))
	for _, part := range []string{
		`"event":"refused","who":"joe@h:1","action":"call","name":"bank.close","reason":"no rule allows it"`,
		`"time":"1970-01-01T00:00:00.000000005Z"`, `"uri":"PYRO:x@h:1"`, `"event":"rules set"`, `15 bytes were no whole line`, `"event":"removed"`,
	} {
		if strings.Count(text, part) != 1 {
			t.Errorf("%s is there %d times in\n%s", part, strings.Count(text, part), text)
		}
	}
}

func TestRequeueIsRecorded(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "audit")
	l, state := open(t, path), fsm.New()
	state.Observe(l.Changed)
	group := &fsm.Cursor{Name: "builders", Dead: "dead"}
	requeue := fsm.Command{Kind: fsm.KindRequeue, Actor: "ann@h", Name: "reports", Cursor: group, Number: 2, Requeues: []fsm.Requeue{{Letter: 1, Number: 1}}}
	entry, err := fsm.EncodeEntry([]fsm.Command{
		{Kind: fsm.KindSetFormat, Format: fsm.Format}, {Kind: fsm.KindPutTopic, Name: "dead"}, {Kind: fsm.KindPutTopic, Name: "reports"},
		{Kind: fsm.KindPutCursor, Name: "reports", Cursor: group}, {Kind: fsm.KindAppend, Name: "reports", Events: make([]fsm.NewEvent, 1)},
		{Kind: fsm.KindBury, Name: "reports", Cursor: group, Events: make([]fsm.NewEvent, 1), Letter: &fsm.Letter{Number: 1}},
		requeue, requeue, // the second one changes nothing
	})
	if err == nil {
		_, err = state.Apply(1, entry)
	}
	closeLog(t, l)
	const want = `"event":"requeued","who":"ann@h","name":"reports","reason":"dead letters of the group builders: 1"`
	if text := string(read(t, path)); err != nil || strings.Count(text, want) != 1 {
		t.Errorf("got %v, and\n%s\nwant one %s", err, text, want)
	}
}

// Whatever happens to a line shows, unless it is the last one.
func TestVerifyFindsChanges(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "audit")
	write(t, path)
	lines := slices.Collect(strings.Lines(string(read(t, path))))
	try := func(what string, lines []string) {
		t.Helper()
		changed := filepath.Join(t.TempDir(), "changed")
		if err := os.WriteFile(changed, []byte(strings.Join(lines, "")), 0o600); err != nil {
			t.Fatal(err)
		}
		if s, err := Verify(changed); err == nil {
			t.Errorf("%s: not found: %+v", what, s)
		}
	}
	for i := range lines {
		if i > 0 && i < len(lines)-1 {
			try("a line is missing", slices.Delete(slices.Clone(lines), i, i+1))
		}
		for _, change := range []func(string) string{
			func(s string) string { return strings.Replace(s, `"event":"`, `"event":"x`, 1) },
			func(s string) string { return s[:len(s)-4] + "0" + s[len(s)-3:] },
			func(s string) string { return s + s },
		} {
			if next := change(lines[i]); next != lines[i] {
				other := slices.Clone(lines)
				other[i] = next
				try("line changed to "+next, other)
			}
		}
	}
}

func TestVerifyExplainsAnOverlongLine(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "audit")
	if err := os.WriteFile(path, []byte(strings.Repeat("x", 2<<20)), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Verify(path); err == nil || !strings.HasPrefix(err.Error(), path+":1: the line has more than 1 MiB") {
		t.Errorf("got %v, want the place and the limit", err)
	}
}

func TestManyRefusals(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "audit")
	l := open(t, path)
	const many = 10_000
	for range many {
		l.Judged(acl.Caller{Address: "h:1"}, acl.Lookup, "x", acl.Decision{})
	}
	closeLog(t, l)
	text := read(t, path)
	if n := bytes.Count(text, []byte(`"refused"`)); n < maxRefusals || n > many/2 || !bytes.Contains(text, []byte(`"event":"lost"`)) {
		t.Errorf("%d of %d refusals have lines", n, many)
	}
}

func TestDamagedEnd(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "audit")
	if err := os.WriteFile(path, []byte("something else\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if l, err := Open(path, slog.New(slog.DiscardHandler)); err == nil {
		l.Close()
		t.Error("a file of something else is taken for a log")
	}
}

// A caller that may do nothing has the log write a name of its choice.  The node starts again all
// the same.
func TestLongName(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "audit")
	l := open(t, path)
	l.Judged(acl.Caller{Name: "joe"}, acl.Lookup, strings.Repeat("\n", 3*maxLineBytes), acl.Decision{})
	closeLog(t, l)
	closeLog(t, open(t, path))
	if s, err := Verify(path); err != nil || s.Lines != 3 {
		t.Errorf("got %+v, %v", s, err)
	}
}

// TestUnwritable has a file that cannot be written for a while.
func TestUnwritable(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.jsonl")
	l := &Log{path: path, log: slog.New(slog.DiscardHandler), wake: make(chan struct{}, 1)} // without its goroutine
	if err := l.open(); err != nil {
		t.Fatal(err)
	}
	defer l.file.Close()
	l.Add(Record{Event: "started"})
	l.take(true)
	writable := l.file
	readOnly, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer readOnly.Close()
	l.file = readOnly
	l.Add(Record{Event: "removed", Name: "x"})
	l.Add(Record{Event: "removed", Name: "y"})
	l.take(true)
	l.take(true) // fails to tell of the two, too
	l.file = writable
	l.take(true)
	if s, err := Verify(path); err != nil || s.Last != 2 {
		t.Errorf("%+v, %v, want 2 lines that follow each other", s, err)
	}
	if text := read(t, path); !bytes.Contains(text, []byte(`"event":"lost"`)) || !bytes.Contains(text, []byte(`"count":2`)) {
		t.Errorf("the log does not say that 2 records were lost:\n%s", text)
	}
}
