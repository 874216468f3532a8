// Package proctree runs a command under a lease, so that neither the command nor any process that
// it starts outlives the lease.  [Start] runs one without a lease, for as long as the caller lives.
//
// On Linux a supervisor stands between the caller and the command.  It is a second process of this
// program and a child subreaper (prctl(2)), so every descendant of the command stays its descendant,
// also one that daemonizes.  It kills them all when the caller dies, or stops reporting renewals of
// the lease.
//
// Elsewhere the caller supervises.  It controls the command's process group, or on Windows a job
// object.
package proctree

import (
	"cmp"
	"errors"
	"net/netip"
	"os"
	"os/exec"
	"syscall"
	"time"
)

// Lease is what the command runs under.
type Lease interface {
	// Left returns how long the lease lasts without another renewal, or 0 if it is lost.
	Left() time.Duration
	// Lost returns a channel that is closed when the lease is lost.
	Lost() <-chan struct{}
}

// Options say how a command is run.
type Options struct {
	Lease Lease
	// Grace is the time from the loss of the lease, when all processes get SIGTERM, until SIGKILL.
	// It must be positive.
	Grace time.Duration
	// Terminal leaves the command in the caller's process group, so that it can read from the
	// terminal and gets its signals.  Otherwise the command leads a group of its own.
	Terminal bool
	// Signals are forwarded to the command, or to its group if it has one.
	Signals <-chan os.Signal
	// Leftover, if not nil, is called when the command has ended and has left processes behind,
	// which now get SIGTERM.
	Leftover func()

	linger, leftoverGrace time.Duration // tests override the settings of the same names
}

// Result says how a command ended.
type Result struct {
	Code int  // exit code, or 128 plus the number of the signal that ended the command
	Lost bool // the lease was lost, so the command was stopped or never started
}

// ErrSupervisorEnded is the error of [Run] when the supervisor was killed.
var ErrSupervisorEnded = errors.New("the supervisor of the command ended")

// Run runs cmd, and returns when it and all processes that it has started are gone.  It uses the
// path, arguments, environment and standard streams of cmd.  The error says that the command could not
// be started, or is [ErrSupervisorEnded]; no process is left then either.
//
// On Linux the calling process becomes a child subreaper, too.  If the supervisor is killed, Run
// kills every descendant of the caller that was started after the supervisor.
func Run(cmd *exec.Cmd, opts Options) (Result, error) { return run(cmd, opts, newSupervisor) }

// supervisor is the caller's handle on the process or goroutine that runs [supervise].
type supervisor interface {
	// send never blocks for long.  It drops the request if the supervisor has ended.
	send(request)
	// wait starts the command once the first request has told the lease's deadline, and returns when
	// all processes are gone.  It passes the command's process to started.
	wait(started func(*os.Process), leftover func()) (Result, error)
	// listeners returns the TCP addresses on which the processes listen.
	listeners() []netip.AddrPort
	// has reports whether a process is one of the processes.
	has(pid int) bool
}

func run(cmd *exec.Cmd, opts Options, start func(*exec.Cmd, settings) (supervisor, error)) (Result, error) {
	s, err := start(cmd, settings{
		Terminal: opts.Terminal, Grace: opts.Grace,
		Linger: cmp.Or(opts.linger, time.Second), LeftoverGrace: cmp.Or(opts.leftoverGrace, 10*time.Second),
	})
	if err != nil {
		return Result{}, err
	}
	if opts.Leftover == nil {
		opts.Leftover = func() {}
	}
	done, lost := make(chan struct{}), make(chan bool)
	go func() { lost <- relay(s, &opts, done) }()
	r, err := s.wait(func(*os.Process) {}, opts.Leftover)
	close(done)
	r.Lost = <-lost || r.Lost
	return r, err
}

// relay sends signals and the state of the lease to the supervisor, until done is closed.  It
// reports whether the lease was lost.
func relay(s supervisor, opts *Options, done <-chan struct{}) (lost bool) {
	// The clock is read first, so a pause of this process makes the deadline earlier, never later.
	s.send(request{Deadline: monotonic() + opts.Lease.Left()})
	ticker := time.NewTicker(max(opts.Grace/2, time.Millisecond))
	defer ticker.Stop()
	for gone := opts.Lease.Lost(); ; {
		select {
		case <-done:
			return lost
		case signal := <-opts.Signals:
			s.send(request{Signal: signal.(syscall.Signal)})
		case <-gone:
			gone, lost = nil, true
			s.send(request{Stop: true})
		case <-ticker.C:
			if now, left := monotonic(), opts.Lease.Left(); left > 0 {
				s.send(request{Deadline: now + left})
			}
		}
	}
}
