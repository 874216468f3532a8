//go:build unix

package spawn

import "syscall"

// The signals that pause and resume a process.
const (
	Pause  = syscall.SIGSTOP
	Resume = syscall.SIGCONT
)

// OwnGroup puts a child into a process group of its own, to which the terminal's Ctrl-C does not
// go.
func OwnGroup() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// SignalGroup sends a signal to the process group that the child pid leads.
func SignalGroup(pid int, s syscall.Signal) error { return syscall.Kill(-pid, s) }

// HasGroup reports whether a process is left in the group that the child pid has led.
func HasGroup(pid int) bool { return SignalGroup(pid, 0) == nil }
