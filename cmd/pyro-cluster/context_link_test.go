//go:build unix

package main

import (
	"os"
	"path/filepath"
	"testing"
)

func TestLinkedContextsFileStaysALink(t *testing.T) {
	t.Parallel()
	s, target := contextStore{dir: t.TempDir()}, filepath.Join(t.TempDir(), "dotfile")
	writeFile(t, target, "")
	if err := os.Symlink(target, s.path()); err != nil {
		t.Fatal(err)
	}
	if err := s.update(func(*contexts) error { return nil }); err != nil {
		t.Fatal(err)
	}
	if got, err := os.Readlink(s.path()); got != target {
		t.Errorf("got %q, %v, want the link to %s", got, err, target)
	}
}
