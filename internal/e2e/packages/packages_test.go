//go:build packages

package packages

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/proctree"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
)

// waitTimeout bounds each job.
const waitTimeout = 3 * time.Minute

// TestPackages runs a job of each package with a node of its own.  The jobs use the packages as
// their documentation tells, and print a line "result" with what came of it.
func TestPackages(t *testing.T) {
	t.Parallel()
	program := e2e.Program(t)
	python, err := filepath.Abs("../../../.cache/packages/bin/python")
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{
		"osbrain":    "[0, 1, 2] True",
		"gensim":     "True 2 True",
		"hpbandster": "True True",
		"pyrolab":    "SERVER RECEIVED: x 6 True",
		"pyutilib":   "[0, 1, 4, 9] 0 0",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
			defer cancel()
			dir := t.TempDir()
			job := exec.CommandContext(ctx, python, "-W", "ignore", filepath.Join("testdata", "with_"+name+".py"), startNode(t, ctx, program))
			job.Env = append(os.Environ(), "HOME="+dir, "XDG_RUNTIME_DIR="+dir) // where some of them leave files
			job.SysProcAttr = proctree.NoOrphan()
			job.WaitDelay = 5 * time.Second
			out, err := job.CombinedOutput()
			if err != nil || !strings.Contains("\n"+string(out), "\nresult "+want+"\n") {
				t.Errorf("%v, want the result %q (scripts/packages.sh installs the packages)\n%s", err, want, out)
			}
		})
	}
}

// startNode returns the address of a node that reads pickles.
func startNode(t *testing.T, ctx context.Context, program string) string {
	t.Helper()
	p, err := spawn.Start("node", exec.Command(program, "server", "--accept-pickle", "--data-dir", t.TempDir(), "--expect", "1", "--profile", "lan",
		"--host", "127.0.0.1", "--port", "0", "--raft-port", "0", "--http-port", "0"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.End(15) })
	uri, err := p.Line(ctx, "URI = ")
	if err == nil {
		_, err = p.Line(ctx, "ready")
	}
	if err != nil {
		t.Fatalf("%v\n%s", err, p.Tail())
	}
	_, address, _ := strings.Cut(uri, "@")
	return address
}
