//go:build unix

package settings

import (
	"os"
	"path/filepath"
	"testing"
)

func TestLinkedContextsFileStaysALink(t *testing.T) {
	t.Parallel()
	s, target := Store{Dir: t.TempDir()}, filepath.Join(t.TempDir(), "dotfile")
	if err := os.WriteFile(target, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(target, s.Path()); err != nil {
		t.Fatal(err)
	}
	if err := s.Update(func(*Contexts) error { return nil }); err != nil {
		t.Fatal(err)
	}
	if got, err := os.Readlink(s.Path()); got != target {
		t.Errorf("got %q, %v, want the link to %s", got, err, target)
	}
}
