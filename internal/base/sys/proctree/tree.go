package proctree

import (
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"time"
)

// forever stands in for the lease of a command that has none.
const forever = 100 * 365 * 24 * time.Hour

// Tree is a command that runs without a lease, and all processes that it has started.  They are
// supervised as in [Run].  Its methods are safe for concurrent use.
type Tree struct {
	Command *os.Process // for signals to the command alone; only the tree may wait for it

	supervisor supervisor
	ended      chan struct{}
	gone       chan struct{}
	result     Result // set before gone is closed
	err        error  // set before gone is closed
}

// Start starts cmd in a process group of its own.  Processes that outlive the command get SIGTERM,
// and SIGKILL after grace.  All are killed when the caller dies; on macOS, those of that group.
func Start(cmd *exec.Cmd, grace time.Duration) (*Tree, error) {
	s, err := newSupervisor(cmd, settings{Unleased: true, Linger: time.Second, LeftoverGrace: grace})
	if err != nil {
		return nil, err
	}
	t := &Tree{supervisor: s, ended: make(chan struct{}), gone: make(chan struct{})}
	end := sync.OnceFunc(func() { close(t.ended) })
	started := make(chan *os.Process, 1)
	go func() {
		t.result, t.err = s.wait(func(p *os.Process) { started <- p }, end)
		close(started)
		close(t.gone)
		end()
	}()
	s.send(request{Deadline: monotonic() + forever})
	t.Command = <-started
	if t.Command == nil {
		return nil, t.err
	}
	return t, nil
}

// Signal signals the command's process group, as a terminal does.  Processes that have left the
// group are the command's to stop.
func (t *Tree) Signal(s syscall.Signal) { t.supervisor.send(request{Signal: s}) }

// SignalAll signals every process.  SIGKILL is repeated until none is left.
func (t *Tree) SignalAll(s syscall.Signal) { t.supervisor.send(request{Signal: s, All: true}) }

// Listeners returns the TCP addresses on which the processes listen.  See [CheckListens].
func (t *Tree) Listeners() []netip.AddrPort { return t.supervisor.listeners() }

// Has reports whether a process belongs to the tree.  On macOS it must have stayed in the command's group.
func (t *Tree) Has(pid int) bool { return t.supervisor.has(pid) }

// Ended is closed within about a second of the command's end.  Other processes may still run.
func (t *Tree) Ended() <-chan struct{} { return t.ended }

// Gone is closed when no process is left.
func (t *Tree) Gone() <-chan struct{} { return t.gone }

// Finish waits for the end of the command, and kills what it has left behind.  It returns the exit code,
// which is -1 if the supervisor was killed, and says in words how the command ended.
func (t *Tree) Finish() (code int, how string) {
	<-t.ended
	t.SignalAll(syscall.SIGKILL)
	<-t.gone
	if t.err != nil {
		return -1, t.err.Error()
	}
	code = t.result.Code
	how = fmt.Sprintf("exit status %d", code)
	if signal := syscall.Signal(code - 128); syscall.SIGHUP <= signal && signal <= syscall.SIGTERM {
		how += fmt.Sprintf(", which stands for the signal %q", signal)
	}
	return code, how
}
