package pyclient

import (
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/server/servertest"
)

// afterStartupCode returns the options for a Python that runs code before the client's program.
func afterStartupCode(t *testing.T, code string) Options {
	t.Helper()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "sitecustomize.py"), []byte(code), 0o600); err != nil {
		t.Fatal(err)
	}
	path := dir + string(os.PathListSeparator) + e2e.Path("python")
	return Options{Python: e2e.Python(t), Env: []string{"PYTHONPATH=" + path}, Name: "Pyro.NameServer", Callers: 1, Timeout: time.Minute}
}

func TestClientWhoseInterpreterPrintsABanner(t *testing.T) {
	t.Parallel()
	opts := afterStartupCode(t, "print('monitoring is on')")
	opts.Nodes = servertest.Start(t, 1).Addrs()
	p, err := Start(t.Context(), "client", opts)
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()

	if err := p.Call(t.Context(), "count", nil, math.NaN()); core.OutcomeOf(err) != core.CallNotExecuted {
		t.Errorf("an argument that is no JSON: got %v, want a call that was not executed", err)
	}
	var names int
	if err := p.Call(t.Context(), "count", &names); err != nil || names == 0 {
		t.Errorf("got %d names and %v, want at least the name server's own", names, err)
	}
}

func TestClientThatExitsIsReportedWithItsLastLine(t *testing.T) {
	t.Parallel()
	opts := afterStartupCode(t, `import os; os.write(2, b"first\nlast words\n"); os._exit(3)`)
	_, err := Start(t.Context(), "client", opts)
	if want := "ended: exit status 3: last words"; err == nil || !strings.HasSuffix(err.Error(), want) {
		t.Errorf("got %v, want %q", err, want)
	}
}
