//go:build unix

package proctree

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"
)

// callerEnv makes the test's program start a tree, and wait.
const callerEnv = "PROCTREE_TEST_CALLER"

// All processes inherit the output, so it ends only when they have.
func TestTreeEndsWithItsCaller(t *testing.T) {
	if os.Getenv(callerEnv) != "" {
		cmd := exec.Command("sh", "-c", "(sleep 30; echo survived) & wait")
		cmd.Stdout = os.Stdout
		tree, err := Start(cmd, time.Second)
		if err != nil {
			t.Fatal(err)
		}
		fmt.Println("started")
		tree.Finish()
		return
	}
	t.Parallel()
	caller := exec.Command(os.Args[0], "-test.run="+t.Name())
	caller.Env = append(os.Environ(), callerEnv+"=1")
	output, err := caller.StdoutPipe()
	if err := errors.Join(err, caller.Start()); err != nil {
		t.Fatal(err)
	}
	defer caller.Wait()
	if _, err := fmt.Fscanf(output, "started\n"); err != nil {
		t.Error(err)
	}
	caller.Process.Kill()
	if rest, _ := io.ReadAll(output); len(rest) > 0 {
		t.Errorf("output after the caller's death: %q", rest)
	}
}

func TestStartOfAMissingProgram(t *testing.T) {
	t.Parallel()
	if _, err := Start(exec.Command("/no/such/program"), 0); err == nil || !strings.Contains(err.Error(), "/no/such/program") {
		t.Errorf("got %v, want an error that names the program", err)
	}
}
