package spawn

import (
	"os"
	"os/exec"
	"strconv"
	"syscall"
)

// Windows cannot pause or resume a process with a signal.  Sending these signals is an error.
const (
	Pause  = syscall.Signal(0x13)
	Resume = syscall.Signal(0x12)
)

func OwnGroup() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{CreationFlags: syscall.CREATE_NEW_PROCESS_GROUP}
}

// SignalGroup kills a child that still runs, and its descendants.  Windows has no other signals.
func SignalGroup(pid int, _ syscall.Signal) error {
	p, err := os.FindProcess(pid)
	if err != nil {
		return err
	}
	defer p.Release()
	if exec.Command("taskkill", "/f", "/t", "/pid", strconv.Itoa(pid)).Run() == nil {
		return nil
	}
	return p.Kill()
}

// HasGroup is false, since SignalGroup leaves no process.
func HasGroup(int) bool { return false }
