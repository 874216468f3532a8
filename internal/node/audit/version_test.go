package audit

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/versions"
)

// A file that a node cannot go on with stays as it is, its unfinished last line too.
func TestRefusedFileIsUnchanged(t *testing.T) {
	t.Parallel()
	for text, newer := range map[string]bool{
		`{"version":2,"number":"a"}` + "\n" + `{"version":2,"num`: true,
		"notes\nmore notes": false,
		"one line of notes": false,
	} {
		path := filepath.Join(t.TempDir(), "audit.jsonl")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		l, err := Open(path, slog.New(slog.DiscardHandler))
		if err == nil {
			l.Close()
		}
		if err == nil || errors.Is(err, versions.ErrNewer) != newer {
			t.Errorf("open %q: got %v, want a refusal, as newer: %t", text, err, newer)
		}
		if _, err := Verify(path); err == nil || errors.Is(err, versions.ErrNewer) != newer {
			t.Errorf("verify %q: got %v, want a refusal, as newer: %t", text, err, newer)
		}
		if got, err := os.ReadFile(path); string(got) != text {
			t.Errorf("the file had %q, and has %q, %v", text, got, err)
		}
	}
}
