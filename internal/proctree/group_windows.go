package proctree

import (
	"fmt"
	"os/exec"
	"sync"
	"syscall"
	"unsafe"

	"golang.org/x/sys/windows"

	"github.com/pyro-cluster/pyro-cluster/internal/spawn"
)

// job is a tree in a job object.  Windows kills its processes when the last handle is closed, so also
// when the caller dies.  There are no signals: each one kills.
type job struct {
	cmd *exec.Cmd

	mu     sync.Mutex     // guards handle
	handle windows.Handle // 0 once it is closed
}

func startGroup(cmd *exec.Cmd, _ bool) (tree, error) {
	cmd.SysProcAttr = spawn.OwnGroup()
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	handle, err := newJob(cmd.Process.Pid)
	if err != nil {
		_ = cmd.Process.Kill() // it must not run unsupervised
		_ = cmd.Wait()
		return nil, fmt.Errorf("put %s into a job object: %w", cmd.Path, err)
	}
	return &job{cmd: cmd, handle: handle}, nil
}

// newJob returns a job object with one process.
func newJob(pid int) (windows.Handle, error) {
	process, err := windows.OpenProcess(windows.PROCESS_SET_QUOTA|windows.PROCESS_TERMINATE|windows.PROCESS_QUERY_LIMITED_INFORMATION, false, uint32(pid))
	if err != nil {
		return 0, err
	}
	defer windows.CloseHandle(process)
	handle, err := windows.CreateJobObject(nil, nil)
	if err != nil {
		return 0, err
	}
	var limits windows.JOBOBJECT_EXTENDED_LIMIT_INFORMATION
	limits.BasicLimitInformation.LimitFlags = windows.JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE
	_, err = windows.SetInformationJobObject(handle, windows.JobObjectExtendedLimitInformation,
		uintptr(unsafe.Pointer(&limits)), uint32(unsafe.Sizeof(limits)))
	if err == nil {
		err = windows.AssignProcessToJobObject(handle, process)
		// A command that has ended already cannot be assigned, and needs no job.
		var code uint32
		if err != nil && windows.GetExitCodeProcess(process, &code) == nil && code != uint32(windows.STATUS_PENDING) {
			err = nil
		}
	}
	if err != nil {
		_ = windows.CloseHandle(handle)
		return 0, err
	}
	return handle, nil
}

func (j *job) signalCommand(s syscall.Signal) { j.signalAll(s, false) }

func (j *job) signalAll(syscall.Signal, bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.handle != 0 {
		_ = windows.TerminateJobObject(j.handle, 1) // closing the handle kills them, too
		_ = windows.CloseHandle(j.handle)
		j.handle = 0
	}
}

func (j *job) wait(exited chan<- int) {
	_ = j.cmd.Wait() // the outcome is in ProcessState
	exited <- exitCode(j.cmd.ProcessState.Sys().(syscall.WaitStatus))
	j.signalAll(syscall.SIGKILL, false)
}
