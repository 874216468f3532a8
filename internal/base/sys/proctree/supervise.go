package proctree

import (
	"syscall"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/backoff"
)

// settings are the options that the supervisor needs.
type settings struct {
	Terminal bool
	Unleased bool // the command is that of a Tree
	Grace    time.Duration
	// Linger is how long processes that the command left behind may take to end by themselves, as a
	// tee does that still copies its output.  LeftoverGrace is the time from their SIGTERM to SIGKILL.
	Linger, LeftoverGrace time.Duration
}

// request is a message to the supervisor.  It has a deadline, a signal, or Stop.
type request struct {
	Deadline time.Duration  // when the lease expires unless renewed, on the monotonic clock
	Signal   syscall.Signal // the signal to forward
	All      bool           // the signal is for every process
	Stop     bool           // the lease is lost
}

// tree is a running command and the processes that it has started.
type tree interface {
	// signalCommand signals the command, or its process group if it has one of its own.
	signalCommand(syscall.Signal)
	// signalAll signals every process.  If butCommand is set, it skips the processes that
	// signalCommand reaches.
	signalAll(s syscall.Signal, butCommand bool)
	// hasGroup reports whether a process is left in the command's own process group.
	hasGroup() bool
	// wait sends the command's exit code when it has ended, and returns when all processes have.
	wait(exited chan<- int)
}

// supervise starts a command and returns when its tree is gone.  The first request must be a
// deadline.  A closed channel means that the caller has died.
func supervise(start func() (tree, error), s settings, requests <-chan request, leftover func()) (Result, error) {
	first := <-requests
	if first.Deadline <= monotonic() {
		return Result{Lost: true}, nil
	}
	t, err := start()
	if err != nil {
		return Result{}, err
	}
	exited, gone := make(chan int), make(chan struct{})
	go func() { t.wait(exited); close(gone) }()

	var (
		result                 Result
		ended, terminated      bool // the command has ended; SIGTERM was forwarded to it
		linger, lost, overstay <-chan time.Time
		again                  <-chan time.Time
		delays                 = backoff.New(2*time.Millisecond, time.Second)
	)
	// A process may fork while it is being killed, so SIGKILL is repeated until none is left.
	kill := func() {
		t.signalAll(syscall.SIGKILL, false)
		again = time.After(delays.Next())
	}
	watchdog := time.NewTimer(first.Deadline - monotonic() + s.Grace)
	defer watchdog.Stop()
	for {
		select {
		case r, ok := <-requests:
			switch {
			case !ok:
				requests = nil
				kill()
			case r.Stop:
				t.signalAll(syscall.SIGTERM, false)
				lost = time.After(s.Grace)
			case r.Signal == 0:
				watchdog.Reset(r.Deadline - monotonic() + s.Grace)
			case r.All && r.Signal == syscall.SIGKILL:
				kill()
			case r.All, ended:
				t.signalAll(r.Signal, false)
			default:
				t.signalCommand(r.Signal)
				terminated = terminated || r.Signal == syscall.SIGTERM
			}
		case result.Code = <-exited:
			ended = true
			linger = time.After(s.Linger)
		case <-linger:
			if lost != nil {
				break
			}
			// A shell dies of SIGTERM at once, while its program still drains and needs its helpers.
			isDraining := s.Unleased && terminated && t.hasGroup()
			if isDraining {
				linger = time.After(s.Linger)
			} else {
				t.signalAll(syscall.SIGTERM, terminated) // many programs take a second SIGTERM for an order to abort
			}
			if overstay == nil {
				overstay = time.After(s.LeftoverGrace)
				leftover()
			}
		case <-watchdog.C:
			result.Lost = true
			kill()
		case <-lost:
			kill()
		case <-overstay:
			kill()
		case <-again:
			kill()
		case <-gone:
			return result, nil
		}
	}
}

// exitCode returns how a process ended, in the form that shells use.
func exitCode(status syscall.WaitStatus) int {
	if status.Signaled() {
		return 128 + int(status.Signal())
	}
	return status.ExitStatus()
}
