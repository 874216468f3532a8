package sandbox

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

// A module that is compiled makes room for itself, by removing the oldest ones.
func TestCacheIsPruned(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	var want []string
	for i, f := range []struct {
		path  string
		stays bool
	}{{"other/file", true}, {"wazero-0/oldest", false}, {"wazero-0/old", true}} {
		path := filepath.Join(dir, f.path)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		at := time.Unix(int64(i+1), 0)
		for _, err := range []error{os.WriteFile(path, nil, 0o600), os.Truncate(path, maxCacheBytes/2), os.Chtimes(path, at, at)} {
			if err != nil {
				t.Fatal(err)
			}
		}
		if f.stays {
			want = append(want, path)
		}
	}
	s, err := New(t.Context(), dir)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	module := assemble(nil, "")
	if _, err := s.Run(t.Context(), visitOf(module), &fakeWorld{module: module}); err != nil {
		t.Fatal(err)
	}
	got, _ := filepath.Glob(filepath.Join(dir, "*", "*"))
	if len(got) != 3 || !slices.Equal(got[:2], want) {
		t.Errorf("got the files %q, want %q and the new module", got, want)
	}
}
