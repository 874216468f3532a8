package sandbox

import (
	"os"
	"os/exec"
	"runtime"
	"testing"
	"time"
)

// killVariable makes the test program the process that TestKillAfter looks at.
const killVariable = "SANDBOX_KILL"

func TestKillAfter(t *testing.T) {
	t.Parallel()
	const limit = 50 * time.Millisecond
	if mode := os.Getenv(killVariable); mode != "" {
		runtime.LockOSThread()
		spare, err := killAfter(limit)
		if err != nil {
			t.Fatal(err)
		}
		if mode == "spared" {
			spare()
		}
		for computed := threadTime(); computed() < 4*limit; {
		}
		return
	}
	for mode, want := range map[string]string{"spared": "exit status 0", "not spared": "signal: killed"} {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=TestKillAfter")
		cmd.Env = append(os.Environ(), killVariable+"="+mode)
		if out, _ := cmd.CombinedOutput(); cmd.ProcessState.String() != want {
			t.Errorf("%s: got %v, want %s\n%s", mode, cmd.ProcessState, want, out)
		}
	}
}
