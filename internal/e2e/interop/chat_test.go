package interop

import (
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
)

// TestChat has a Go and a Python program in one channel, each at a node of its own.
func TestChat(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	port := devPort(t)
	dev := beside(t, "dev", "ready", exec.Command(e2e.Program(t), "dev", "--port", fmt.Sprint(port)))
	script, err := filepath.Abs("../../../examples/chat/chat.py")
	if err != nil {
		t.Fatal(err)
	}
	env := []string{"PYRO_NS_HOST=localhost", fmt.Sprintf("PYRO_NS_PORT=%d", port)}
	chat := exec.Command(e2e.Build(t, "examples/chat"), "-nick", "irmen", "-ns", fmt.Sprintf("localhost:%d", port+100))
	goProgram, toGo := chatter(t, "go", chat)
	python, toPython := chatter(t, "python", command(t, env, script, "guido"))

	for i := range 3 {
		fmt.Fprintf(toGo, "hello %d\n", i)
		if _, err := python.Line(t.Context(), fmt.Sprintf("<irmen> hello %d", i)); err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(toPython, "back %d\n", i)
		if _, err := goProgram.Line(t.Context(), fmt.Sprintf("<guido> back %d", i)); err != nil {
			t.Fatal(err)
		}
	}
	toPython.Close()
	toGo.Close()
	for _, p := range []*spawn.Process{python, goProgram} {
		if err := p.End(syscall.SIGCONT); err != nil { // it ends by itself at the end of its input
			t.Error(err)
		}
	}
	if !chat.ProcessState.Success() {
		t.Errorf("the Go program at the end of its input: %v\n%s", chat.ProcessState, goProgram.Tail())
	}
	if err := dev.End(syscall.SIGTERM); err != nil {
		t.Error(err)
	}
}

// chatter starts a program of the chat and returns what it reads.
func chatter(t *testing.T, name string, cmd *exec.Cmd) (*spawn.Process, io.WriteCloser) {
	t.Helper()
	stdin, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	return beside(t, name, "***", cmd), stdin
}
