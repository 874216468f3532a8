package proctree

import (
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
	supervisor supervisor
	ended      chan struct{}
	gone       chan struct{}
	result     Result // set before gone is closed
	err        error  // set before gone is closed
}

// Start starts cmd in a process group of its own.  Processes that outlive the command get SIGTERM,
// and SIGKILL after grace.
func Start(cmd *exec.Cmd, grace time.Duration) (*Tree, error) {
	s, err := newSupervisor(cmd, settings{Linger: time.Second, LeftoverGrace: grace})
	if err != nil {
		return nil, err
	}
	t := &Tree{supervisor: s, ended: make(chan struct{}), gone: make(chan struct{})}
	end := sync.OnceFunc(func() { close(t.ended) })
	go func() {
		t.result, t.err = s.wait(end)
		close(t.gone)
		end()
	}()
	s.send(request{Deadline: monotonic() + forever})
	return t, nil
}

// Signal signals the command's process group, as a terminal does.  Processes that have left the
// group are the command's to stop.
func (t *Tree) Signal(s syscall.Signal) { t.supervisor.send(request{Signal: s}) }

// SignalAll signals every process.  SIGKILL is repeated until none is left.
func (t *Tree) SignalAll(s syscall.Signal) { t.supervisor.send(request{Signal: s, All: true}) }

// Listens reports whether one of the processes listens on a TCP port.  See [CheckListens].
func (t *Tree) Listens(port int) bool { return t.supervisor.listens(port) }

// Ended is closed within about a second of the command's end.  Other processes may still run.
func (t *Tree) Ended() <-chan struct{} { return t.ended }

// Gone is closed when no process is left.
func (t *Tree) Gone() <-chan struct{} { return t.gone }

// Wait returns the command's exit code when no process is left.  See [Run] for the error.
func (t *Tree) Wait() (code int, err error) {
	<-t.gone
	return t.result.Code, t.err
}
