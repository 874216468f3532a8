package releases

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
)

// Program returns the path of pyro-cluster as built from a release, such as "0.4", or from any commit.
// All tests share that file.  The test fails in a clone that lacks the commit.
func Program(t testing.TB, release string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), e2e.Path("scripts/release.sh"), release)
	cmd.Stderr = &stderr
	dir, err := cmd.Output()
	if err != nil {
		t.Fatalf("build %s: %v\n%s", release, err, &stderr)
	}
	return filepath.Join(strings.TrimSpace(string(dir)), "pyro-cluster")
}
