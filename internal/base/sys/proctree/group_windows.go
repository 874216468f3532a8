package proctree

import (
	"fmt"
	"os/exec"
	"slices"
	"sync"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/windows"
)

// group implements tree with a job object.  Windows kills the job's processes when its last handle
// is closed, which includes the caller's death.  Windows has no signals, so every signal kills.
type group struct {
	cmd *exec.Cmd

	mu     sync.Mutex     // guards handle
	handle windows.Handle // 0 once it is closed
}

func startGroup(cmd *exec.Cmd, _ settings) (*group, error) {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	// The command is suspended until it is in the job, since a child that it started earlier would escape.
	cmd.SysProcAttr.CreationFlags |= windows.CREATE_NEW_PROCESS_GROUP | windows.CREATE_SUSPENDED
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	handle, err := resumeInJob(cmd.Process.Pid)
	if err != nil {
		_ = cmd.Process.Kill() // it must not run unsupervised
		_ = cmd.Wait()
		return nil, fmt.Errorf("put %s into a job object: %w", cmd.Path, err)
	}
	return &group{cmd: cmd, handle: handle}, nil
}

// ntResumeProcess stands in for ResumeThread, since os/exec closes the handle of a child's thread.
var ntResumeProcess = windows.NewLazySystemDLL("ntdll.dll").NewProc("NtResumeProcess")

// resumeInJob puts a suspended process into a new job object, resumes it, and returns the job.
func resumeInJob(pid int) (windows.Handle, error) {
	process, err := windows.OpenProcess(windows.PROCESS_SET_QUOTA|windows.PROCESS_TERMINATE|windows.PROCESS_SUSPEND_RESUME, false, uint32(pid))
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
	}
	if err == nil {
		status, _, _ := ntResumeProcess.Call(uintptr(process))
		if windows.NTStatus(status) != windows.STATUS_SUCCESS {
			err = windows.NTStatus(status)
		}
	}
	if err != nil {
		_ = windows.CloseHandle(handle)
		return 0, err
	}
	return handle, nil
}

func (g *group) hasGroup() bool { return len(g.pids()) > 0 }

func (g *group) has(pid int) bool { return slices.Contains(g.pids(), uintptr(pid)) }

func (g *group) signalCommand(s syscall.Signal) { g.signalAll(s, false) }

func (g *group) signalAll(syscall.Signal, bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.handle != 0 {
		_ = windows.TerminateJobObject(g.handle, 1) // closing the handle kills them, too
	}
}

// pids returns the processes of the job, or none if there are more than a thousand.
func (g *group) pids() []uintptr {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.handle == 0 {
		return nil
	}
	var list struct { // JOBOBJECT_BASIC_PROCESS_ID_LIST
		_, count uint32
		pids     [1000]uintptr
	}
	err := windows.QueryInformationJobObject(g.handle, windows.JobObjectBasicProcessIdList,
		uintptr(unsafe.Pointer(&list)), uint32(unsafe.Sizeof(list)), nil)
	if err != nil {
		return nil
	}
	return list.pids[:list.count]
}

// dyingTimeout bounds the wait for processes that have been killed.
const dyingTimeout = 10 * time.Second

func (g *group) wait(exited chan<- int) {
	_ = g.cmd.Wait() // the outcome is in ProcessState
	g.signalAll(syscall.SIGKILL, false)
	// A killed process keeps its ports and files for a moment, and Windows cannot remove an open file.
	killed := time.Now()
	for len(g.pids()) > 0 && time.Since(killed) < dyingTimeout {
		time.Sleep(10 * time.Millisecond)
	}
	exited <- exitCode(g.cmd.ProcessState.Sys().(syscall.WaitStatus))

	g.mu.Lock()
	defer g.mu.Unlock()
	_ = windows.CloseHandle(g.handle)
	g.handle = 0
}
