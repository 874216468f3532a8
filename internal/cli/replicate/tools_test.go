package replicate

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
)

func TestFlagsThatDoNotFit(t *testing.T) {
	t.Parallel()
	for _, args := range []string{
		"bank --mode primry", "bank --mode=", "bank --group banks", "bank --mode primary --read balance",
		"bank --state g,s --group banks PYRO:bank@h1:7000",
	} {
		if _, asked, err := run(t, "", strings.Fields(args)...); exitCode(err) != env.ExitUsage || len(asked) > 0 {
			t.Errorf("%s: asked %q, got %v, want an error of usage", args, asked, err)
		}
	}
}

func TestForceKeepsExistingFile(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "bank.state")
	if err := os.WriteFile(path, []byte("earlier"), 0o600); err != nil {
		t.Fatal(err)
	}
	_, asked, err := run(t, "", "end", "bank", "--force", "--file", path)
	if data, _ := os.ReadFile(path); !errors.Is(err, fs.ErrExist) || len(asked) > 0 || string(data) != "earlier" {
		t.Errorf("asked %q, got %v and a file with %q, want a refusal that changes nothing", asked, err, data)
	}
}

func TestFileNeedsForceForStockServers(t *testing.T) {
	t.Parallel()
	if _, asked, err := run(t, `{"of_package": false}`, "end", "bank", "--file", "bank.state"); exitCode(err) != env.ExitUsage || len(asked) != 1 {
		t.Errorf("asked %q, got %v, want an error of usage after the status", asked, err)
	}
}

func TestDefaultFilesOfOneSecondDiffer(t *testing.T) {
	t.Chdir(t.TempDir())
	for range 5 {
		if err := os.Mkdir(defaultFile("bank"), 0o700); err != nil {
			t.Fatal(err)
		}
	}
}
