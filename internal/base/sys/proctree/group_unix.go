//go:build unix

package proctree

import (
	"context"
	"net/netip"
	"os/exec"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

// group implements tree with a process group.  On a terminal the command shares the caller's group,
// which may include the caller's shell script, so only the command itself is signaled.
type group struct {
	cmd      *exec.Cmd
	terminal bool
	killed   atomic.Bool
	watchdog *exec.Cmd // nil if there is none
}

func startGroup(cmd *exec.Cmd, s settings) (*group, error) {
	cmd.SysProcAttr = NoOrphan()
	cmd.SysProcAttr.Setpgid = !s.Terminal
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	g := &group{cmd: cmd, terminal: s.Terminal}
	if s.Unleased {
		g.watchdog = startWatchdog(cmd.Process.Pid)
	}
	return g, nil
}

// startWatchdog starts a shell that kills a process group when this program dies, which closes the
// shell's input.  It returns nil on a system without a shell.
func startWatchdog(group int) *exec.Cmd {
	cmd := exec.Command("/bin/sh", "-c", "read line; kill -s KILL -- -"+strconv.Itoa(group))
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if _, err := cmd.StdinPipe(); err != nil { // cmd keeps the pipe open until Wait
		return nil
	}
	if cmd.Start() != nil {
		return nil
	}
	return cmd
}

func (g *group) hasGroup() bool { return !g.terminal && syscall.Kill(-g.cmd.Process.Pid, 0) == nil }

func (g *group) has(pid int) bool {
	id, err := syscall.Getpgid(pid)
	return err == nil && id == g.cmd.Process.Pid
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

func (g *group) listeners() []netip.AddrPort {
	ctx, cancel := context.WithTimeout(context.Background(), lsofTimeout)
	defer cancel()
	inGroup := "-g" + strconv.Itoa(g.cmd.Process.Pid)
	// lsof prints the sockets that meet all conditions (-a), and fails if there is none.  With -Fn, each
	// has a line such as "n127.0.0.1:80" or "n*:80".
	output, _ := exec.CommandContext(ctx, "lsof", "-nP", "-Fn", "-a", inGroup, "-iTCP", "-sTCP:LISTEN").Output()
	var found []netip.AddrPort
	for line := range strings.FieldsSeq(string(output)) {
		name := strings.Replace(strings.TrimPrefix(line, "n"), "*", "0.0.0.0", 1)
		if address, err := netip.ParseAddrPort(name); err == nil {
			found = append(found, address)
		}
	}
	return found
}

func (g *group) wait(exited chan<- int) {
	_ = g.cmd.Wait() // the outcome is in ProcessState
	exited <- exitCode(g.cmd.ProcessState.Sys().(syscall.WaitStatus))
	// Stop waiting once SIGKILL was sent, because unreaped zombies would keep the group alive.
	for !g.killed.Load() && g.hasGroup() {
		time.Sleep(10 * time.Millisecond)
	}
	if g.watchdog != nil { // another group may get the same id
		_ = g.watchdog.Process.Kill()
		_ = g.watchdog.Wait()
	}
}
