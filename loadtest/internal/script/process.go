package script

import (
	"bufio"
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/spawn"
)

//go:embed runner.py
var runnerSource string

// exitTimeout is how long a process may take to exit after its input has been closed.
const exitTimeout = 5 * time.Second

// request asks for a task, or for one half of a check.
type request struct {
	ID     uint64            `json:"id"`
	Task   string            `json:"task,omitempty"`
	Seed   int64             `json:"seed"`
	Check  *int              `json:"check,omitempty"`  // an index into Script.Checks
	Counts map[string]Counts `json:"counts,omitempty"` // only for the second half
	// Abandon asks for the finally blocks of the checks that have only begun.
	Abandon bool `json:"abandon,omitempty"`
}

// reply answers the request with the same id.  The one with id 0 answers the import of the script.
type reply struct {
	ID uint64 `json:"id"`
	Result
	Seconds float64  `json:"seconds"` // the run time of the task's function
	CPU     float64  `json:"cpu"`     // seconds that the process has used so far
	Tasks   []Task   `json:"tasks"`
	Checks  []string `json:"checks"`
}

// process is one Python that has imported the script.  It is safe for concurrent use.
type process struct {
	cmd    *exec.Cmd
	output *output
	ended  chan struct{} // closed when the process has ended, and its last reply has been read
	meter  meter

	writing sync.Mutex // keeps requests whole
	stdin   io.WriteCloser

	mu      sync.Mutex // protects what follows
	lastID  uint64
	pending map[uint64]func(reply)
}

// startProcess starts a process, whose first reply goes to imported.  The caller calls close.
func startProcess(opts Options, out *output, imported func(reply)) (*process, error) {
	p := &process{output: out, ended: make(chan struct{}), pending: map[uint64]func(reply){0: imported}}
	p.cmd = exec.Command(opts.Python, "-B", "-u", "-c", runnerSource, opts.Path, fmt.Sprint(opts.ImportTimeout.Seconds()))
	p.cmd.Env = append(p.cmd.Environ(), opts.Env...)
	// An optimizing Python skips every assert, so that no answer could be wrong.
	p.cmd.Env = append(p.cmd.Env, "PYTHONOPTIMIZE=")
	p.cmd.Stderr = out
	p.cmd.SysProcAttr = spawn.NoOrphan()
	p.cmd.WaitDelay = time.Second // a child of the script may keep its output open

	var err error
	if p.stdin, err = p.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	replies, stdout, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer stdout.Close()
	p.cmd.Stdout = stdout
	if err := p.cmd.Start(); err != nil {
		return nil, errors.Join(err, replies.Close())
	}
	go p.supervise(replies)
	return p, nil
}

// supervise hands out the replies until the process has ended, and then ends its children.
func (p *process) supervise(replies *os.File) {
	defer close(p.ended)
	var reading sync.WaitGroup
	reading.Go(func() { p.read(replies) })

	_ = p.cmd.Wait() // how it ended is in ProcessState
	p.kill()
	// A child that has left the process group may keep the pipe open.
	late := time.AfterFunc(time.Second, func() { replies.Close() })
	reading.Wait()
	late.Stop()
	replies.Close()
}

func (p *process) read(replies io.Reader) {
	lines := bufio.NewReader(replies)
	for {
		line, err := lines.ReadBytes('\n')
		if err != nil {
			return
		}
		var r reply
		if json.Unmarshal(line, &r) != nil {
			// The interpreter printed this before the runner had taken the pipe over.
			_, _ = p.output.Write(line)
			continue
		}
		p.mu.Lock()
		answered := p.pending[r.ID]
		p.mu.Unlock()
		if answered != nil {
			answered(r)
		}
		// A request counts as running until its reply has been dealt with.
		p.mu.Lock()
		delete(p.pending, r.ID)
		p.mu.Unlock()
	}
}

// send makes a request.  answered gets the reply, however late that comes, and must not block.
func (p *process) send(q request, answered func(reply)) {
	p.mu.Lock()
	p.lastID++
	q.ID = p.lastID
	p.pending[q.ID] = answered
	p.mu.Unlock()

	line, _ := json.Marshal(q) // it has only numbers and strings
	p.writing.Lock()
	defer p.writing.Unlock()
	_, _ = p.stdin.Write(append(line, '\n')) // fails only if the process has ended, which await reports
}

// errCutOff is the error of await when its time is up.
var errCutOff = errors.New("cut off")

// await returns the reply that comes on a channel.  A nil limit never ends the wait.
func (p *process) await(ctx context.Context, replies <-chan reply, limit <-chan time.Time) (reply, error) {
	select {
	case r := <-replies:
		return r, nil
	case <-limit:
		return reply{}, errCutOff
	case <-ctx.Done():
		return reply{}, context.Cause(ctx)
	case <-p.ended:
	}
	select {
	case r := <-replies:
		return r, nil
	default:
		return reply{}, p.exitError()
	}
}

// running returns the number of requests without a reply.
func (p *process) running() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.pending)
}

// exitError describes how the process exited.  It must have ended.
func (p *process) exitError() error {
	return fmt.Errorf("the Python of the script has ended (%v)%s", p.cmd.ProcessState, p.output.tail())
}

// interrupt raises KeyboardInterrupt in the check that runs.  Windows can only kill the process.
func (p *process) interrupt() {
	if p.cmd.Process.Signal(os.Interrupt) != nil {
		p.kill()
	}
}

func (p *process) kill() {
	_ = spawn.SignalGroup(p.cmd.Process.Pid, syscall.SIGKILL) // they may have ended
	_ = p.cmd.Process.Kill()
}

// close asks the process to exit, and returns when it has ended.
func (p *process) close() {
	p.stdin.Close()
	select {
	case <-p.ended:
	case <-time.After(exitTimeout):
		p.kill()
		<-p.ended
	}
}
