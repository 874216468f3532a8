package script

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os/exec"
	"time"

	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/pyproc"
)

//go:embed runner.py
var runnerSource string

// request asks for a task, or for one half of a check.
type request struct {
	pyproc.Header
	Task   string            `json:"task,omitempty"`
	Seed   int64             `json:"seed"`
	Check  *int              `json:"check,omitempty"`  // an index into Script.Checks
	Counts map[string]Counts `json:"counts,omitempty"` // only for the second half
	// Abandon asks for the finally blocks of the checks that have only begun.
	Abandon bool `json:"abandon,omitempty"`
}

// reply answers the request with the same id.  The one with id 0 answers the import of the script.
type reply struct {
	pyproc.Header
	Result
	Seconds float64  `json:"seconds"` // the run time of the task's function
	CPU     float64  `json:"cpu"`     // seconds that the process has used so far
	Tasks   []Task   `json:"tasks"`
	Checks  []string `json:"checks"`
	// UnreadStream says that the task has returned a remote stream from which no item was requested.
	UnreadStream bool `json:"unread_stream"`
}

// process is one Python that has imported the script.  It is safe for concurrent use.
type process struct {
	*pyproc.Process[reply]
	output *output
	meter  meter
}

// startProcess starts a process, whose first reply goes to imported.  core is CORE_NUMBER of runner.py.
// The caller calls Close.
func startProcess(opts Options, index, core int, out *output, imported func(reply)) (*process, error) {
	cmd := exec.Command(opts.Python, "-B", "-u", "-c", runnerSource, opts.Path,
		fmt.Sprint(opts.ImportTimeout.Seconds()), fmt.Sprint(core), fmt.Sprint(opts.Processes))
	cmd.Env = append(cmd.Environ(), opts.Env...)
	// The names lack PCLUSTER_, since a pyro-cluster that the script starts would warn of them.
	cmd.Env = append(cmd.Env, fmt.Sprint("LOADTEST_PROCESS=", index), fmt.Sprint("LOADTEST_PROCESSES=", opts.Processes))
	// An optimizing Python skips every assert, so that no answer could be wrong.
	cmd.Env = append(cmd.Env, "PYTHONOPTIMIZE=")
	cmd.Stderr = out
	python, err := pyproc.Start(cmd, out, imported)
	if err != nil {
		return nil, err
	}
	return &process{Process: python, output: out}, nil
}

func (p *process) send(q request, answered func(reply)) {
	_ = p.Send(&q, answered) // a request has only integers and strings, which can always be encoded
}

// await is like Await, but explains an exit of the process.
func (p *process) await(ctx context.Context, replies <-chan reply, limit <-chan time.Time) (reply, error) {
	r, err := p.Await(ctx, replies, limit)
	if errors.Is(err, pyproc.ErrEnded) {
		return r, p.exitError()
	}
	return r, err
}

// exitError describes how the process exited.  It must have ended.
func (p *process) exitError() error {
	return fmt.Errorf("the Python of the script has ended (%v)%s", p.ExitState(), p.output.tail())
}
