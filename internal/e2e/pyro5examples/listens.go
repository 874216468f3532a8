package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// listens waits until the program accepts connections, as a client does for its callbacks on a
// thread that prints nothing.
func (a *actor) listens() *actor {
	for a.s.err == nil {
		listens, err := isListening(a.cmd.Process.Pid)
		switch {
		case err != nil:
			a.s.fail(fmt.Errorf("%s: %w", a.name, err))
		case listens:
			return a
		}
		select {
		case <-time.After(10 * time.Millisecond):
		case <-a.done:
			a.s.fail(fmt.Errorf("%s ended (%v) without a port", a.name, a.cmd.ProcessState))
		case <-a.s.ctx.Done():
			a.s.fail(fmt.Errorf("%s did not open a port in time", a.name))
		}
	}
	return a
}

// isListening reports whether a process has a TCP socket that listens, by proc(5).
func isListening(pid int) (bool, error) {
	proc := fmt.Sprint("/proc/", pid)
	sockets := map[string]bool{} // listening sockets, named as in the links in /proc/PID/fd
	for _, table := range []string{"tcp", "tcp6"} {
		text, err := os.ReadFile(filepath.Join(proc, "net", table))
		if err != nil && !errors.Is(err, os.ErrNotExist) { // without IPv6 there is no tcp6
			return false, err
		}
		for line := range strings.Lines(string(text)) {
			if f := strings.Fields(line); len(f) > 9 && f[3] == "0A" {
				sockets["socket:["+f[9]+"]"] = true
			}
		}
	}
	files, err := filepath.Glob(filepath.Join(proc, "fd", "*"))
	for _, file := range files {
		if target, err := os.Readlink(file); err == nil && sockets[target] { // it may have been closed
			return true, nil
		}
	}
	return false, err
}
