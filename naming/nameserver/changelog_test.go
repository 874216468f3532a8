package nameserver

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// TestChangeLog: each change leaves a line, and many at once a number.
func TestChangeLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		s := newSubjectWith(ServerOptions{URI: ownURI, Logger: slog.New(slog.NewTextHandler(&log, nil))})
		lines := func() []string {
			synctest.Wait() // for what timers log
			text := log.String()
			log.Reset()
			return strings.Split(strings.TrimSpace(text), "\n")
		}
		steps := []struct {
			method string
			args   []any
			want   string
		}{
			{"register", []any{"a", uri1}, "action=register name=a uri=" + uri1 + " revision=2"},
			{"set_metadata", []any{"a", []any{"x", "y"}}, `action=set_metadata name=a tags="x, y" revision=3`},
			{"join", []any{"g", uri2}, "action=join group=g member=" + uri2 + " uri=" + uri2 + " revision=4"},
			{"leave", []any{"g", uri2}, "action=leave group=g member=" + uri2 + " count=1 revision=5"},
			{"leave", []any{"g", uri2}, ""}, // changes nothing
			{"remove", []any{"a"}, "action=remove name=a count=1 revision=7"},
			{"remove", []any{nil, nil, "x.*"}, ""},
		}
		for _, step := range steps {
			s.must(t, step.method, step.args...)
			if got := lines(); len(got) != 1 || !strings.HasSuffix(got[0], step.want) || step.want != "" && !strings.Contains(got[0], "level=INFO msg=change") {
				t.Errorf("%s%q: got %q, want %q", step.method, step.args, got, step.want)
			}
		}
		time.Sleep(2 * changeLogWindow)
		batch := [][]any{}
		for _, name := range []string{"b1", "b2", "b3", "b4", "b5", "b6", "b7", "b1", "b8"} {
			batch = append(batch, []any{name, uri1, true, nil, nil})
		}
		if results, err := s.methods["register"].Together(t.Context(), batch); len(results) != 7 || err == nil {
			t.Errorf("a batch: got %v, %v, want the eighth name to be refused", results, err)
		}
		if got := lines(); len(got) != 7 || !strings.HasSuffix(got[6], "action=register name=b7 uri="+uri1+" revision=9") {
			t.Errorf("a batch: got %q, want a line for each name that was registered", got)
		}
		// The batch of a client that sends idempotency keys is one command without conditions.
		all := fsm.Command{Kind: fsm.KindRegisterAll}
		for _, name := range []string{"c1", "c2", "c3", "c4", "c5", "c6", "c7"} {
			all.Registrations = append(all.Registrations, fsm.Registration{Name: name, URI: uri1})
		}
		if _, err := s.commit(t.Context(), all); err != nil {
			t.Fatal(err)
		}
		if got := lines(); len(got) != 1 || !strings.HasSuffix(got[0], `action=register name="c1, c2, c3, c4, c5 and 2 more" count=7 revision=10`) {
			t.Errorf("a batch in one command: got %q, want one line with the number of names", got)
		}
		time.Sleep(2 * changeLogWindow)
		lines()
		for range 500 {
			s.must(t, "register", "a", uri1)
			time.Sleep(time.Millisecond)
		}
		time.Sleep(2 * changeLogWindow)
		got := lines()
		if len(got) != changeLogLines+1 || !strings.Contains(got[changeLogLines], `msg="more changes" count=490 actions.register=490 last.action=register last.name=a`) {
			t.Errorf("500 changes in half a second: got %d lines, the last %q; want %d, and one that counts the others", len(got), got[len(got)-1], changeLogLines)
		}
		for range 20 {
			s.must(t, "register", "a", uri1)
		}
		s.Flush()
		if got := lines(); !strings.Contains(got[len(got)-1], "count=10 ") {
			t.Errorf("at the end of the server: got %q last, want the number of changes without a line", got[len(got)-1])
		}
	})
}

func TestChangeLogOfReadiness(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		s := newSubjectWith(ServerOptions{URI: ownURI, Logger: slog.New(slog.NewTextHandler(&log, nil))})
		s.must(t, "join", "g", uri2)
		s.must(t, "report", "g", uri2, map[string]any{"unready": "no database"})
		s.Flush()
		want := "action=report group=g member=" + uri2 + " ready=false"
		if !strings.Contains(log.String(), want) {
			t.Errorf("got %q, want %q", log.String(), want)
		}
	})
}
