package proctree

import "syscall"

// NoOrphan makes the kernel kill the child when this program dies for any reason.  The signal is
// sent when the thread that started the child exits, and Go's threads live as long as the program.
// The child gets its own process group, so Ctrl-C reaches only this program, which shuts its
// children down gracefully.
func NoOrphan() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
}
