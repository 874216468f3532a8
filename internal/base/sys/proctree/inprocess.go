package proctree

import (
	"net/netip"
	"os"
	"os/exec"
	"sync/atomic"
)

// inProcess is a supervisor in the caller's own process.  It ends with the caller.
type inProcess struct {
	cmd      *exec.Cmd
	settings settings
	requests chan request
	done     chan struct{}         // closed when wait has returned
	group    atomic.Pointer[group] // nil until the command has started
}

func newInProcess(cmd *exec.Cmd, s settings) (supervisor, error) {
	return &inProcess{cmd: cmd, settings: s, requests: make(chan request), done: make(chan struct{})}, nil
}

func (p *inProcess) send(r request) {
	select {
	case p.requests <- r:
	case <-p.done:
	}
}

func (p *inProcess) wait(started func(*os.Process), leftover func()) (Result, error) {
	defer close(p.done)
	start := func() (tree, error) {
		g, err := startGroup(p.cmd, p.settings)
		if err != nil {
			return nil, err
		}
		p.group.Store(g)
		started(p.cmd.Process)
		return g, nil
	}
	return supervise(start, p.settings, p.requests, leftover)
}

func (p *inProcess) listeners() []netip.AddrPort { return p.group.Load().listeners() }

func (p *inProcess) has(pid int) bool { return p.group.Load().has(pid) }
