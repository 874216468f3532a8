package loadtest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/proctree"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
)

// minStopTimeout is how long a program may take to end after SIGTERM, unless --fault-timeout is longer.
// It exceeds the time for which pc.serve drains by default.
const minStopTimeout = 30 * time.Second

// programCopy is one of the copies of a program.
type programCopy struct {
	program  *program
	number   int // starts at 1
	name     string
	logPath  string
	latest   atomic.Pointer[launch] // nil before the first start
	runsNext atomic.Bool            // true while a rollout has deployed the command of --next
}

// launch is one execution of a copy, from start to exit.
type launch struct {
	*proctree.Tree
	at          time.Time
	stopTimeout time.Duration
	ending      atomic.Bool   // true once the run has asked the process to exit
	restarting  atomic.Bool   // true from the restart after a fault until the process is ready
	evaluated   chan struct{} // closed when the process is gone and any failure is recorded
}

// programEnv returns the variables that lead a program to the spawned nodes, under an identity.  The empty
// ones override the user's settings for another cluster, so they must come after the inherited variables.
func (w *testbed) programEnv(identity string) []string {
	addresses := w.nodes.Addresses()
	// A stock Pyro5 program must use the advertised address too, or network faults would miss it.
	host, port, _ := net.SplitHostPort(addresses[0])
	env := slices.DeleteFunc(w.nodes.PyroEnv(), func(v string) bool {
		return strings.HasPrefix(v, "PYRO_NS_HOST=") || strings.HasPrefix(v, "PYRO_NS_PORT=")
	})
	env = append(env, "PYRO_NS_HOST="+host, "PYRO_NS_PORT="+port, "PCLUSTER_NS="+strings.Join(addresses, ","))
	for _, setting := range []string{"CONTEXT", "SECRET_FILE", "TLS_CA", "TLS_CERT", "TLS_KEY", "TLS_COMMON_NAME"} {
		// A server warns of an empty variable for a guard, so only those that are set are overridden.
		if name := "PCLUSTER_" + setting; os.Getenv(name) != "" {
			env = append(env, name+"=")
		}
	}
	return append(env, w.pki.env(identity)...)
}

// startPrograms runs --setup, and starts the programs in the order of --spawn.  Each is ready before the next one
// starts, which may depend on it.
func (w *testbed) startPrograms(ctx context.Context) error {
	if c := w.cfg; c.Setup != "" {
		if err := execute(ctx, c.Setup, c.FaultTimeout, w.programEnv(c.setupIdentity)...); err != nil {
			return fmt.Errorf("--setup: %w", err)
		}
	}
	for _, p := range w.cfg.programs {
		for i := range p.copies {
			c := &programCopy{program: p, number: i + 1, name: p.copyName(i + 1)}
			c.logPath = filepath.Join(cmp.Or(w.cfg.Logs, w.dir.Path), c.name+".log")
			w.copies = append(w.copies, c)
			if err := w.launch(ctx, c); err != nil {
				return err
			}
		}
		if err := w.awaitProgram(ctx, p); err != nil {
			return err
		}
	}
	wantsPrimary := false
	for _, f := range w.cfg.faults {
		wantsPrimary = wantsPrimary || f.Target == targetPrimary
	}
	if wantsPrimary {
		return w.findReplicated(ctx)
	}
	return nil
}

// launch starts a copy, and does not wait until it serves.
func (w *testbed) launch(ctx context.Context, c *programCopy) error {
	if url := c.readyURL(); url != "" && w.askURL(ctx, url) == nil {
		return fmt.Errorf("%s answers although %s has not been started: stop what serves there, or choose another port in --command and --ready", url, c.name)
	}
	log, err := os.OpenFile(c.logPath, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	flag, command := "--command", c.program.command
	if c.runsNext.Load() {
		flag, command = "--next", c.program.next
	}
	if c.program.next != "" { // both versions write to the same log
		fmt.Fprintf(log, "--- %s starts in the version of %s ---\n", c.name, flag)
	}
	cmd := spawn.Shell(context.WithoutCancel(ctx), forCopy(command, c.number))
	cmd.Stdout, cmd.Stderr = log, log
	// Python buffers output to a file, so a killed process would lose its last lines.
	cmd.Env = slices.Concat(os.Environ(), w.programEnv(c.program.identity), []string{"PYTHONUNBUFFERED=1"})
	l := &launch{at: time.Now(), stopTimeout: max(minStopTimeout, w.cfg.FaultTimeout), evaluated: make(chan struct{})}
	if l.Tree, err = proctree.Start(cmd, l.stopTimeout); err != nil {
		return errors.Join(fmt.Errorf("start %s: %w", c.name, err), log.Close())
	}
	c.latest.Store(l)
	go func() {
		defer close(l.evaluated)
		defer log.Close()
		w.watch(c, l)
	}()
	return nil
}

// watch fails the run if a copy ends without having been asked to.  It returns when the copy is gone.
func (w *testbed) watch(c *programCopy, l *launch) {
	<-l.Ended()
	if l.ending.Load() {
		<-l.Gone()
		return
	}
	code, how := l.Finish()
	if code >= 0 {
		how = fmt.Sprintf("exit code %d", code)
	}
	err := fmt.Errorf("%s exited by itself (%s); %s", c.name, how, c.logEnd())
	w.mu.Lock()
	w.exited = cmp.Or(w.exited, err)
	w.mu.Unlock()
	w.abort(err)
}

// programExit returns the error of the first program that has exited by itself, or nil.
func (w *testbed) programExit() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.exited
}

// end ends a copy with SIGTERM or SIGKILL, and waits until all its processes are gone.  Any exit code
// is fine, since a program need not handle SIGTERM.
func (c *programCopy) end(ctx context.Context, sig syscall.Signal) error {
	l := c.latest.Load()
	if l == nil {
		return nil
	}
	select {
	case <-l.Ended():
	default:
		l.ending.Store(true)
	}
	var err error
	if sig == syscall.SIGTERM {
		l.Signal(sig)
		select {
		case <-l.Gone():
		case <-ctx.Done():
		case <-time.After(l.stopTimeout):
			err = fmt.Errorf("%s did not end within %v of SIGTERM, and was killed: raise --fault-timeout if it needs longer; %s", c.name, l.stopTimeout, c.logEnd())
		}
	}
	l.SignalAll(syscall.SIGKILL)
	<-l.evaluated
	return err
}

// endPrograms ends the programs in the reverse order of their start.  Once ctx has ended it kills them.
func (w *testbed) endPrograms(ctx context.Context, sig syscall.Signal) error {
	var errs []error
	for _, p := range slices.Backward(w.cfg.programs) {
		copies := w.copiesOf(p)
		failures := make([]error, len(copies))
		var wg sync.WaitGroup
		for i, c := range copies {
			w.mark(w.down, c.name, true)
			wg.Go(func() { failures[i] = c.end(ctx, sig) })
		}
		wg.Wait()
		errs = append(errs, failures...)
	}
	return errors.Join(errs...)
}

// stopPrograms shuts the programs down at the end of a run.  The run fails if a program has exited
// by itself.
func (r *run) stopPrograms(ctx context.Context) {
	if err := r.testbed.endPrograms(ctx, syscall.SIGTERM); err != nil {
		r.problem(false, "%v", err)
	}
	exit := r.testbed.programExit()
	if exit == nil {
		return
	}
	hasCutRunShort := slices.ContainsFunc(r.causes, func(cause error) bool { return errors.Is(cause, exit) })
	if !hasCutRunShort {
		r.problem(true, "%v", exit)
	}
}

func (w *testbed) copiesOf(p *program) []*programCopy {
	return slices.DeleteFunc(slices.Clone(w.copies), func(c *programCopy) bool { return c.program != p })
}

// copyNamed returns nil if the name is that of a node or test server.
func (w *testbed) copyNamed(name string) *programCopy {
	for _, c := range w.copies {
		if c.name == name {
			return c
		}
	}
	return nil
}

func namesOf(copies []*programCopy) []string {
	var names []string
	for _, c := range copies {
		names = append(names, c.name)
	}
	return names
}

func (c *programCopy) readyURL() string { return forCopy(c.program.ready, c.number) }

// logEnd returns the last lines of the copy's log, as the end of an error text.
func (c *programCopy) logEnd() string {
	const mostLines = 20
	end, err := readEnd(c.logPath, maxOutput)
	if err != nil {
		return fmt.Sprintf("the log of %s cannot be read: %v", c.name, err)
	}
	lines := strings.FieldsFunc(strings.ToValidUTF8(string(end), ""), func(r rune) bool { return r == '\n' || r == '\r' })
	if len(lines) == 0 {
		return fmt.Sprintf("the log of %s is empty", c.name)
	}
	lines = lines[max(0, len(lines)-mostLines):]
	return fmt.Sprintf("the log of %s ends with:\n    %s", c.name, strings.Join(lines, "\n    "))
}

// quotedLog matches the lines of a log that logEnd has added to an error text.
var quotedLog = regexp.MustCompile(`; the log of \S+ ends with:(\n    .*)*`)

// WithoutLogs returns the text of an error or a problem without the lines that it quotes from the logs of programs.
// It is for a message beside the report, which shows them.
func WithoutLogs(text string) string { return quotedLog.ReplaceAllString(text, "") }

func readEnd(path string, size int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	return io.ReadAll(io.NewSectionReader(f, max(0, info.Size()-size), size))
}
