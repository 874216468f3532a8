package repocheck

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/versions"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e/releases"
)

func TestOneVersion(t *testing.T) {
	t.Parallel()
	for file, want := range map[string]string{
		"python/pyro_cluster/__init__.py": `__version__ = "` + versions.Product + `"`,
		"Containerfile":                   "ARG VERSION=" + versions.Product + "\n",
	} {
		if text, err := os.ReadFile("../../" + file); err != nil || !strings.Contains(string(text), want) {
			t.Errorf("%s: got %v, want %q in it", file, err, want)
		}
	}
}

// The tests of a release find its records by their names, and would not miss one that was never committed.
func TestReleasesArePinned(t *testing.T) {
	t.Parallel()
	changelog := readPage(t, "CHANGELOG.md")
	for _, release := range releases.All() {
		heading := fmt.Sprintf("\n## %s (%s)\n", release.Version, release.Date)
		if !strings.Contains(changelog, heading) {
			t.Errorf("CHANGELOG.md lacks the heading %q", heading)
		}
		for _, record := range []string{
			"internal/e2e/releases/testdata/%s.json",
			"internal/e2e/releases/testdata/%s.tar.gz",
			"internal/loadtest/report/testdata/releases/%s.json",
		} {
			if _, err := os.Stat(filepath.Join(root, fmt.Sprintf(record, release.Commit))); err != nil {
				t.Errorf("release %s: %v", release.Version, err)
			}
		}
	}
}
