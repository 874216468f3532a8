package proctree

import "os/exec"

// inProcess is a supervisor in the caller's own process.  It ends with the caller.
type inProcess struct {
	cmd      *exec.Cmd
	settings settings
	requests chan request
	done     chan struct{} // closed when wait has returned
}

func newInProcess(cmd *exec.Cmd, s settings) (supervisor, error) {
	return &inProcess{cmd, s, make(chan request), make(chan struct{})}, nil
}

func (p *inProcess) send(r request) {
	select {
	case p.requests <- r:
	case <-p.done:
	}
}

func (p *inProcess) wait(leftover func()) (Result, error) {
	defer close(p.done)
	return supervise(func() (tree, error) { return startGroup(p.cmd, p.settings.Terminal) }, p.settings, p.requests, leftover)
}
