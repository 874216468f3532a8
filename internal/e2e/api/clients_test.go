//go:build api

package api

import (
	"bytes"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	released "github.com/pyro-cluster/pyro-cluster/internal/e2e/releases"
)

// TestReleasedClients runs the script with the program of the last release against today's node.  The
// exit codes and JSON keys are those that it has with its own node.
func TestReleasedClients(t *testing.T) {
	program := released.Program(t, lastRelease(t))
	want := seenWithOwnNode(t, program)
	// Some keys depend on timing, so only those count that every round shows.
	for range 2 {
		again := seenWithOwnNode(t, program)
		maps.DeleteFunc(want, func(line string, _ bool) bool { return !again[line] })
	}

	today, old := newSession(t, e2e.Program(t)), newSession(t, program)
	uri, stop := today.startNode(nodeFlags("node")...)
	defer stop()
	old.runScript(uri)
	missing := slices.DeleteFunc(slices.Sorted(maps.Keys(want)), func(line string) bool { return old.seen[line] })
	checkBreaks(t, "breaks/clients.txt", missing)
	checkBackups(t, today, old, uri.Location())
}

// seenWithOwnNode returns what the script shows if the client and the node are the same program.
func seenWithOwnNode(t *testing.T, program string) map[string]bool {
	s := newSession(t, program)
	uri, stop := s.startNode(nodeFlags("node")...)
	defer stop()
	s.runScript(uri)
	return s.seen
}

// checkBackups checks that a released client exports all names, and that its backups restore whole.
func checkBackups(t *testing.T, today, old *session, node string) {
	write(t, filepath.Join(today.dir, "acl.yaml"), "rules: [{who: anyone, may: all}]")
	today.mustRun("acl", "set", "acl.yaml", "--ns", node)
	if got, want := old.mustRun("ns", "export", "--ns", node), today.mustRun("ns", "export", "--ns", node); len(got) == 0 || !bytes.Equal(got, want) {
		t.Errorf("ns export: got %s, want %s", got, want)
	}
	for _, tt := range []struct {
		name, flag string
		queries    []string
	}{
		{"full", "--no-events=false", []string{"ns export", "acl list -o json", "events replay orders -o json"}},
		{"bare", "--no-events", []string{"ns export", "acl list -o json"}},
	} {
		file := filepath.Join(old.dir, tt.name+".backup")
		old.mustRun("backup", "save", file, tt.flag, "--ns", node)
		today.mustRun("restore", file, "--data-dir", tt.name)
		restored, stop := today.startNode(nodeFlags(tt.name)...)
		defer stop()
		today.mustRun("events", "info", "orders", "--ns", restored.Location())
		for _, query := range tt.queries {
			ask := func(node string) []byte { return today.mustRun(append(strings.Fields(query), "--ns", node)...) }
			if got, want := ask(restored.Location()), ask(node); !bytes.Equal(got, want) {
				t.Errorf("%s after restoring the %s backup: got %s, want %s", query, tt.name, got, want)
			}
		}
	}
}

// mustRun returns the output of a command that has to succeed.
func (s *session) mustRun(args ...string) []byte {
	s.t.Helper()
	code, out := s.run(args...)
	if code != 0 {
		s.t.Fatalf("%s %q: exit code %d", s.program, args, code)
	}
	return out
}
