package proctree

import (
	"encoding/gob"
	"fmt"
	"os"
	"os/signal"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// init runs the supervisor if this process was started as one.  Doing so in init covers every binary
// that can call Run, test binaries included.  It also keeps the code on the main thread: the command
// gets its parent-death signal when the thread that started it exits.
func init() {
	if len(os.Args) != 2 || os.Args[0] != supervisorName {
		return
	}
	if err := serve(os.Args[1]); err != nil {
		fmt.Fprintf(os.Stderr, "%s: %v\n", supervisorName, err)
		syscall.Exit(1)
	}
	syscall.Exit(0)
}

// serve is the main function of the supervisor.  descriptor is the number of its socket.
func serve(descriptor string) error {
	fd, err := strconv.Atoi(descriptor)
	if err != nil {
		return err
	}
	if err := becomeSubreaper(); err != nil {
		return err
	}
	_ = os.WriteFile("/proc/self/comm", []byte(supervisorName), 0) // otherwise ps would show "exe"
	// The caller forwards signals, and this process must survive them.  They are caught instead of
	// ignored, because the command would inherit an ignored signal.
	for _, s := range []os.Signal{syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM, syscall.SIGABRT} {
		if !signal.Ignored(s) {
			signal.Notify(make(chan os.Signal, 1), s)
		}
	}
	syscall.CloseOnExec(fd)
	socket := os.NewFile(uintptr(fd), "caller")
	encoder, decoder := gob.NewEncoder(socket), gob.NewDecoder(socket)
	var o order
	if encoder.Encode(report{}) != nil || decoder.Decode(&o) != nil {
		return nil // the caller has died, and there is nothing to kill
	}
	requests := make(chan request)
	go func() {
		defer close(requests)
		for {
			var r request
			if decoder.Decode(&r) != nil {
				return
			}
			requests <- r
		}
	}()
	// Reports fail if the caller has died.
	start := func() (tree, error) {
		t, err := startSubtree(&o)
		if err == nil {
			_ = encoder.Encode(report{Started: t.command})
		}
		return t, err
	}
	result, err := supervise(start, o.Settings, requests, func() { _ = encoder.Encode(report{Leftover: true}) })
	last := report{Done: true, Result: result}
	if err != nil {
		last.Error = err.Error()
	}
	_ = encoder.Encode(last)
	return nil
}

// subtree is a tree of all descendants of this process.
type subtree struct {
	command  int // process id
	terminal bool
}

// startSubtree starts the command.  This process leaves the caller's process group, so that a
// SIGKILL or SIGSTOP to that group spares it.  A command on a terminal inherits the group first.
func startSubtree(o *order) (subtree, error) {
	terminal := o.Settings.Terminal
	if terminal {
		defer syscall.Setpgid(0, 0)
	} else if err := syscall.Setpgid(0, 0); err != nil {
		return subtree{}, fmt.Errorf("leave the process group: %w", err)
	}
	pid, err := syscall.ForkExec(o.Path, o.Args, &syscall.ProcAttr{
		Env: os.Environ(), Files: []uintptr{0, 1, 2},
		Sys: &syscall.SysProcAttr{Setpgid: !terminal, Pdeathsig: syscall.SIGKILL},
	})
	if err != nil {
		return subtree{}, &os.PathError{Op: "fork/exec", Path: o.Path, Err: err}
	}
	return subtree{pid, terminal}, nil
}

func (t subtree) signalCommand(s syscall.Signal) {
	target := -t.command
	if t.terminal {
		target = t.command
	}
	_ = syscall.Kill(target, s) // fails if the command has just ended
}

func (t subtree) hasGroup() bool { return !t.terminal && syscall.Kill(-t.command, 0) == nil }

func (t subtree) signalAll(s syscall.Signal, butCommand bool) {
	for _, p := range descendants(os.Getpid(), func(process) bool { return true }) {
		if !butCommand || p.group != t.command {
			// Kill fails if the process has just exited, or belongs to another user.  The wait
			// method still waits for such a process.
			_ = syscall.Kill(p.pid, s)
		}
	}
}

func (t subtree) wait(exited chan<- int) {
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, unix.WALL, nil)
		switch {
		case err == syscall.ECHILD: // a subreaper without children has no descendants
			return
		case pid == t.command:
			exited <- exitCode(status)
			// A later orphan may reuse the pid.  This changes only the local copy of t.
			t.command = 0
		}
	}
}
