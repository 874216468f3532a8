package chaos

import (
	"bufio"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/proctree"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
)

// TestUnitRestartsAfterCrash runs a node in the environment of the systemd unit, and crashes it.
// Go's own exit code for that is 2, which the unit takes for wrong settings.
func TestUnitRestartsAfterCrash(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile(e2e.Path("deploy/linux/pyro-cluster.service"))
	if err != nil {
		t.Fatal(err)
	}
	unit := map[string][]string{}
	for line := range strings.Lines(string(text)) {
		key, value, _ := strings.Cut(line, "=")
		unit[key] = append(unit[key], strings.Fields(value)...)
	}
	if !slices.Equal(unit["LimitCORE"], []string{"0"}) {
		t.Errorf("LimitCORE: got %q, want 0, since a core dump has the node's keys", unit["LimitCORE"])
	}
	for _, signal := range []syscall.Signal{syscall.SIGSEGV, syscall.SIGABRT} {
		cmd := exec.CommandContext(t.Context(), "sh", "-c", `ulimit -c 0 && exec "$@"`, "sh", e2e.Program(t),
			"server", "--data-dir", t.TempDir(), "--expect", "1", "--port", "0", "--raft-port", "0", "--http-port", "0", "--udp-port", "0")
		cmd.Env, cmd.SysProcAttr = append([]string{}, unit["Environment"]...), proctree.NoOrphan()
		var stderr strings.Builder
		cmd.Stderr = &stderr
		stdout, err := cmd.StdoutPipe()
		if err == nil {
			err = cmd.Start()
		}
		if err != nil {
			t.Fatal(err)
		}
		for lines := bufio.NewScanner(stdout); lines.Scan(); {
			if strings.HasPrefix(lines.Text(), "ready") {
				cmd.Process.Signal(signal)
			}
		}
		err = cmd.Wait()
		if !strings.Contains(stderr.String(), "goroutine ") {
			t.Errorf("%v: no stack trace in %s", signal, &stderr)
		}
		if slices.Contains(unit["RestartPreventExitStatus"], strconv.Itoa(cmd.ProcessState.ExitCode())) {
			t.Errorf("%v: the node ends with %v, after which systemd does not restart it", signal, err)
		}
	}
}
