package interop

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
)

// TestLocks runs the examples of locks, in Go and in Python, at the same time: no addition
// of one is lost to another.
func TestLocks(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	program := e2e.Build(t, "examples/locks")
	script, err := filepath.Abs("../../../examples/locks/add.py")
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "number.txt")
	source := filepath.Join(filepath.Dir(script), "..", "..", "python")
	env := []string{"PYRO_NS_HOST=" + n.host, "PYRO_NS_PORT=" + n.port, "PYTHONPATH=" + source}
	var programs sync.WaitGroup
	for range 2 {
		golang := exec.Command(program, file, "50")
		golang.Env = append(os.Environ(), env...)
		for _, cmd := range []*exec.Cmd{golang, command(t, env, script, file, "50")} {
			programs.Go(func() {
				if out, err := cmd.CombinedOutput(); err != nil {
					t.Errorf("%q: %v\n%s", cmd.Args, err, out)
				}
			})
		}
	}
	programs.Wait()
	got, err := os.ReadFile(file)
	if err != nil || !strings.HasPrefix(string(got), "200 ") {
		t.Errorf("got %q, %v, want the number 200", got, err)
	}
}
