package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
)

func TestLargeFilesAreRefused(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		command []string
		head    string
		size    int64
		want    string
	}{
		"export":   {[]string{"ns", "import"}, "{", 256 << 20, "more than 256 MiB, the limit for an import: split it"},
		"database": {[]string{"ns", "import"}, "SQLite format 3\x00", 256 << 20, "more than 256 MiB, the limit for an import: start its name server"},
		"state":    {[]string{"replicate", "load", "bank"}, "(", 64 << 20, "more than 64 MiB, the limit for a state without tables"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			path := filepath.Join(t.TempDir(), "large")
			if err := errors.Join(os.WriteFile(path, []byte(tt.head), 0o600), os.Truncate(path, tt.size+1)); err != nil {
				t.Fatal(err)
			}
			if r := cli(t, append(tt.command, path)...); r.code != env.ExitFailed || !strings.Contains(r.stderr, tt.want) {
				t.Errorf("exit %d, %q; want %q", r.code, r.stderr, tt.want)
			}
		})
	}
}
