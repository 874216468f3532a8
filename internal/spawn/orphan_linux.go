package spawn

import "syscall"

// NoOrphan makes the kernel kill the child when this program dies, however it does.  The signal is
// sent when the thread that started the child exits, which Go's threads do with the program.  In
// its own process group the child does not get the terminal's Ctrl-C: this program does, and shuts
// its children down gracefully.
func NoOrphan() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
}
