package proctree

import (
	"encoding/gob"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/backoff"
)

// supervisorName is the supervisor's argv[0] and process name.  Its command line names neither this
// program nor the command, so that a pkill for either spares it.
const supervisorName = "lock-supervisor"

// The caller and the supervisor exchange gob values over a socket pair:
//
//	supervisor  an empty report, when it is ready
//	caller      an order, and then requests
//	supervisor  reports, the last one with Done
type (
	order struct {
		Path     string
		Args     []string
		Settings settings
	}
	report struct {
		Started        int // the id of the command's process
		Leftover, Done bool
		Result         Result
		Error          string
	}
)

// monotonic reads a clock that is never stepped, and is the same in both processes.
func monotonic() time.Duration {
	var t unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &t) // fails only for a bad clock or address
	return time.Duration(t.Nano())
}

// subprocess is the caller's end of a supervisor process.
type subprocess struct {
	cmd     *exec.Cmd
	started uint64 // start time in clock ticks since boot
	adopts  bool   // whether this process is a subreaper, which gets the orphans of a dead supervisor
	command int    // the id of the command's process; 0 until it has started
	socket  *os.File
	encoder *gob.Encoder
	decoder *gob.Decoder
}

// starting is held while a supervisor's end of the socket is open in this process.  Another supervisor
// would inherit it, and the caller would then miss the death of the first.
var starting sync.Mutex

// newSupervisor starts a supervisor, and returns when it is ready.
func newSupervisor(cmd *exec.Cmd, s settings) (supervisor, error) {
	// Descendants cannot be found if /proc is missing, or belongs to another PID namespace.
	if self, _ := os.Readlink("/proc/self"); self != strconv.Itoa(os.Getpid()) || !canBeSubreaper() {
		return newInProcess(cmd, s)
	}
	// The caller of Start has other children too.  As a subreaper it would adopt their daemons, and leave
	// them as zombies when they end.
	adopts := !s.Unleased
	if adopts && becomeSubreaper() != nil {
		return newInProcess(cmd, s)
	}
	if cmd.Err != nil {
		return nil, cmd.Err
	}
	starting.Lock()
	defer starting.Unlock()
	socket, theirs, err := socketPair()
	if err != nil {
		return nil, fmt.Errorf("connect to the supervisor: %w", err)
	}
	p := &subprocess{adopts: adopts, socket: socket, encoder: gob.NewEncoder(socket), decoder: gob.NewDecoder(socket), cmd: &exec.Cmd{
		Path: "/proc/self/exe", Args: []string{supervisorName, strconv.Itoa(theirs)},
		Env: cmd.Env, Stdin: cmd.Stdin, Stdout: cmd.Stdout, Stderr: cmd.Stderr,
		WaitDelay: time.Second, // orphans may keep the pipes of non-file streams open
	}}
	err = p.cmd.Start()
	unix.Close(theirs)
	if err != nil {
		socket.Close()
		return nil, fmt.Errorf("start the supervisor: %w", err)
	}
	if self, err := readProcess(p.cmd.Process.Pid); err == nil {
		p.started = self.started
	}
	if p.decoder.Decode(new(report)) != nil || p.encoder.Encode(order{cmd.Path, cmd.Args, s}) != nil {
		p.reap()
		return nil, fmt.Errorf("start the supervisor: %v", p.cmd.ProcessState)
	}
	return p, nil
}

// socketPair returns this process's end, and a descriptor that a child inherits.  The descriptor is
// not passed in exec.Cmd.ExtraFiles, because that would replace descriptor 3, which the command may
// expect from the caller's shell.  It gets a high number, since os/exec itself uses the numbers just
// above the descriptors that it passes.
func socketPair() (ours *os.File, theirs int, err error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, 0, err
	}
	defer unix.Close(fds[1])
	if theirs, err = unix.FcntlInt(uintptr(fds[1]), unix.F_DUPFD, 1000); err != nil {
		theirs, err = unix.Dup(fds[1]) // the limit of open files is lower
	}
	if err != nil {
		unix.Close(fds[0])
		return nil, 0, err
	}
	return os.NewFile(uintptr(fds[0]), supervisorName), theirs, nil
}

func (p *subprocess) send(r request) { _ = p.encoder.Encode(r) } // wait detects a dead supervisor

func (p *subprocess) wait(started func(*os.Process), leftover func()) (Result, error) {
	for {
		var r report
		switch err := p.decoder.Decode(&r); {
		case err != nil:
			p.reap()
			p.killOrphans()
			return Result{}, fmt.Errorf("%w (%v), so the command was killed", ErrSupervisorEnded, p.cmd.ProcessState)
		case r.Started != 0:
			p.command = r.Started
			command, _ := os.FindProcess(r.Started) // it cannot fail on Unix
			started(command)
		case r.Leftover:
			leftover()
		case r.Done:
			p.reap()
			if r.Error != "" {
				return r.Result, errors.New(r.Error)
			}
			return r.Result, nil
		}
	}
}

// reap waits for the end of the supervisor.
func (p *subprocess) reap() {
	p.socket.Close()
	_ = p.cmd.Wait() // the outcome comes from the last report, not the exit code
}

// killOrphans kills the processes that this process has adopted from a dead supervisor.  It spares
// children that are older than the supervisor: a shell started them before it exec'ed this program.
func (p *subprocess) killOrphans() {
	if !p.adopts {
		if p.command != 0 {
			_ = syscall.Kill(-p.command, syscall.SIGKILL) // only the process group can still be found
		}
		return
	}
	self := os.Getpid()
	adopted := func(child process) bool { return p.started > 0 && child.started >= p.started }
	for delays := backoff.New(time.Millisecond, time.Second); ; {
		orphans := descendants(self, adopted)
		if len(orphans) == 0 {
			return
		}
		for _, o := range orphans {
			_ = syscall.Kill(o.pid, syscall.SIGKILL) // the next round finds what is left
			if o.parent == self {
				_, _ = unix.Wait4(o.pid, nil, unix.WNOHANG|unix.WALL, nil)
			}
		}
		time.Sleep(delays.Next())
	}
}

func becomeSubreaper() error { return unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) }

// canBeSubreaper reports whether the kernel has subreapers, which some emulators lack.
func canBeSubreaper() bool {
	// A kernel that knows the request fails only when it stores the answer at address 0.
	return errors.Is(unix.Prctl(unix.PR_GET_CHILD_SUBREAPER, 0, 0, 0, 0), unix.EFAULT)
}

// has looks for the supervisor among the ancestors, since it adopts all orphans.
func (p *subprocess) has(pid int) bool {
	for {
		ancestor, err := readProcess(pid)
		if err != nil || ancestor.parent == p.cmd.Process.Pid {
			return err == nil
		}
		pid = ancestor.parent
	}
}
