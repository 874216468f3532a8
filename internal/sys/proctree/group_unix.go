//go:build unix

package proctree

import (
	"context"
	"os/exec"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/spawn"
)

// group implements tree with a process group.  On a terminal the command shares the caller's group,
// which may include the caller's shell script, so only the command itself is signaled.
type group struct {
	cmd      *exec.Cmd
	terminal bool
	killed   atomic.Bool
}

func startGroup(cmd *exec.Cmd, terminal bool) (*group, error) {
	cmd.SysProcAttr = spawn.NoOrphan()
	cmd.SysProcAttr.Setpgid = !terminal
	return &group{cmd: cmd, terminal: terminal}, cmd.Start()
}

func (g *group) signalCommand(s syscall.Signal) {
	// Errors are ignored, because the processes may have just exited.
	if g.terminal {
		_ = g.cmd.Process.Signal(s)
	} else {
		_ = syscall.Kill(-g.cmd.Process.Pid, s)
	}
}

func (g *group) signalAll(s syscall.Signal, butCommand bool) {
	if !butCommand {
		g.signalCommand(s)
	}
	if s == syscall.SIGKILL {
		g.killed.Store(true)
	}
}

// lsofTimeout ends an lsof that hangs, as it does on a dead network file system.
const lsofTimeout = 30 * time.Second

func (g *group) listens(port int) bool {
	ctx, cancel := context.WithTimeout(context.Background(), lsofTimeout)
	defer cancel()
	inGroup, onPort := "-g"+strconv.Itoa(g.cmd.Process.Pid), "-iTCP:"+strconv.Itoa(port)
	// lsof prints the ids (-t) of the processes that meet all conditions (-a), and fails if there is none.
	pids, _ := exec.CommandContext(ctx, "lsof", "-nP", "-t", "-a", inGroup, onPort, "-sTCP:LISTEN").Output()
	return len(pids) > 0
}

func (g *group) wait(exited chan<- int) {
	_ = g.cmd.Wait() // the outcome is in ProcessState
	exited <- exitCode(g.cmd.ProcessState.Sys().(syscall.WaitStatus))
	// Stop waiting once SIGKILL was sent, because unreaped zombies would keep the group alive.
	for !g.terminal && !g.killed.Load() && syscall.Kill(-g.cmd.Process.Pid, 0) == nil {
		time.Sleep(10 * time.Millisecond)
	}
}
