package repocheck

import (
	"os"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/versions"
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
