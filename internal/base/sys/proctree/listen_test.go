package proctree_test

import (
	"fmt"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/proctree"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
)

// listenerEnv makes the test's program a server that prints its port.
const listenerEnv = "PROCTREE_TEST_LISTENER"

func TestListenerBelowAShell(t *testing.T) {
	own, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer own.Close()
	readOption(t, own, syscall.GetsockoptInt)
	ownPort := own.Addr().(*net.TCPAddr).Port
	if os.Getenv(listenerEnv) != "" {
		fmt.Println(ownPort)
		time.Sleep(time.Minute)
		fmt.Println("survived")
		return
	}

	output, stdout, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer output.Close()
	// The second command keeps sh from replacing itself with the first.
	cmd := spawn.Shell(t.Context(), `"`+os.Args[0]+`" "-test.run=`+t.Name()+`" && exit`)
	cmd.Env = append(os.Environ(), listenerEnv+"=1")
	cmd.Stdout = stdout
	tree, err := proctree.Start(cmd, time.Second)
	if err != nil {
		t.Fatal(err)
	}
	defer tree.SignalAll(syscall.SIGKILL)
	go func() {
		<-tree.Gone()
		stdout.Close()
	}()
	var port int
	if _, err := fmt.Fscanln(output, &port); err != nil {
		t.Fatal(err)
	}

	if got, want := fmt.Sprint(tree.Listeners()), fmt.Sprintf("[127.0.0.1:%d]", port); got != want {
		t.Errorf("got %s, want %s of the shell's child; CheckListens: %v", got, want, proctree.CheckListens())
	}
	tree.SignalAll(syscall.SIGKILL)
	if rest, _ := io.ReadAll(output); len(rest) > 0 {
		t.Errorf("output after the kill: %q", rest)
	}
}

// readOption uses a socket, without which Wine does not know its owner.  The type of a descriptor depends on the system.
func readOption[FD ~int | ~uintptr](t *testing.T, listener net.Listener, get func(FD, int, int) (int, error)) {
	t.Helper()
	raw, err := listener.(*net.TCPListener).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	raw.Control(func(fd uintptr) { get(FD(fd), syscall.IPPROTO_TCP, syscall.TCP_NODELAY) })
}
