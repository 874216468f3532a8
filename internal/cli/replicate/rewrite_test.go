package replicate

import (
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
)

func TestRewriteRepeatsUntilNothingIsLeft(t *testing.T) {
	t.Parallel()
	out, asked, err := run(t, "", "rewrite", "bank")
	if err != nil || len(asked) != 3 || !strings.Contains(out, "all 30 entries of bank are rewritten") {
		t.Errorf("asked %q, got %q and %v, want three steps and a summary", asked, out, err)
	}
}

func TestRewriteOfUnknownObject(t *testing.T) {
	t.Parallel()
	if _, _, err := run(t, "", "rewrite", "nothing"); exitCode(err) != env.ExitNotFound {
		t.Errorf("got %v, want the exit code for an unknown name", err)
	}
}
