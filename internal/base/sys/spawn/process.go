// Package spawn runs nodes and other programs as child processes that can be killed and started
// again.  The load tester uses it for --spawn, so it is a part of the binary.  The demo and the tests
// of what happens when processes die use it too.
package spawn

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/proctree"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/notify"
)

const (
	maxTail  = 16 << 10 // bytes kept of the output, for error texts
	maxLines = 10_000   // lines kept for Line
)

// Process is a running child.  Its methods are safe for concurrent use.
type Process struct {
	Name  string
	child *os.Process
	all   io.Writer     // gets the whole output; may be nil
	done  chan struct{} // closed when the child has ended and its output was read
	code  int           // the exit code; set before done is closed
	how   string        // how the child ended; set before done is closed

	mu    sync.Mutex       // guards the following
	lines []string         // stdout lines that Line has not consumed yet
	tail  []byte           // the end of standard output and standard error
	news  notify.Broadcast // woken when lines grows
}

// Start starts cmd, whose standard output and standard error it reads.  Both also go to cmd.Stderr,
// if that is set.  Whoever starts a process must call End.
func Start(name string, cmd *exec.Cmd) (*Process, error) {
	p := newProcess(name, cmd)
	cmd.SysProcAttr = proctree.NoOrphan()
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return nil, fmt.Errorf("start %s: %w", name, err)
	}
	p.child = cmd.Process
	go func() {
		defer close(p.done)
		p.read(out)
		cmd.Wait() // the outcome is in ProcessState
		p.code, p.how = cmd.ProcessState.ExitCode(), cmd.ProcessState.String()
	}()
	return p, nil
}

// StartSupervised is like [Start], but runs cmd as a [proctree.Tree].  That takes one more process, and
// leaves none behind on any system, however this program ends.
func StartSupervised(name string, cmd *exec.Cmd) (*Process, error) {
	p := newProcess(name, cmd)
	out, stdout := io.Pipe()
	cmd.Stdout = stdout
	tree, err := proctree.Start(cmd, 0)
	if err != nil {
		return nil, fmt.Errorf("start %s: %w", name, err)
	}
	p.child = tree.Command
	go func() {
		defer stdout.Close()
		p.code, p.how = tree.Finish()
	}()
	go func() {
		defer close(p.done)
		p.read(out)
	}()
	return p, nil
}

func newProcess(name string, cmd *exec.Cmd) *Process {
	p := &Process{Name: name, done: make(chan struct{}), all: cmd.Stderr}
	cmd.Stderr = p
	if cmd.Env == nil {
		// The user's own settings must not reach the processes of a test.
		cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "PCLUSTER_") })
	}
	cmd.WaitDelay = 5 * time.Second // grandchildren may keep the pipe open
	return p
}

func (p *Process) read(out io.Reader) {
	in := bufio.NewScanner(out)
	for in.Scan() {
		p.Write([]byte(in.Text() + "\n"))
		p.mu.Lock()
		if len(p.lines) == maxLines {
			p.lines = p.lines[1:]
		}
		p.lines = append(p.lines, in.Text())
		p.news.Wake()
		p.mu.Unlock()
	}
	io.Copy(io.Discard, out) // drain the pipe if an overlong line has stopped the scanner
}

// Write keeps the end of the output.
func (p *Process) Write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.all != nil {
		p.all.Write(b) // a failed log write must not affect the child
	}
	p.tail = append(p.tail, b...)
	if len(p.tail) > 2*maxTail {
		p.tail = append(p.tail[:0], p.tail[len(p.tail)-maxTail:]...)
	}
	return len(b), nil
}

// Tail returns the end of what the child printed.
func (p *Process) Tail() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return string(p.tail[max(0, len(p.tail)-maxTail):])
}

// Line waits for a line of the standard output that begins with prefix and returns the rest of it;
// lines before it are skipped.
func (p *Process) Line(ctx context.Context, prefix string) (string, error) {
	for {
		// Check for the exit before taking lines.  In the other order, a line that the child prints
		// just before it exits could be missed.
		ended := p.ended()
		line, news, ok := p.take(prefix)
		switch {
		case ok:
			return line, nil
		case ended:
			return "", fmt.Errorf("%s ended without a line %q: %s\n%s", p.Name, prefix, p.how, p.Tail())
		}
		select {
		case <-news:
		case <-p.done:
		case <-ctx.Done():
			return "", fmt.Errorf("%s: no line %q: %w\n%s", p.Name, prefix, context.Cause(ctx), p.Tail())
		}
	}
}

// Skip forgets the lines so far, so that Line waits for one that comes from now on.
func (p *Process) Skip() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lines = nil
}

// Exit waits until the child ends by itself, and returns its exit code.  If a signal ended it, that is -1,
// or for a supervised child 128 plus the signal's number.
func (p *Process) Exit(ctx context.Context) (int, error) {
	select {
	case <-p.done:
		return p.code, nil
	case <-ctx.Done():
		return 0, fmt.Errorf("%s still runs: %w\n%s", p.Name, context.Cause(ctx), p.Tail())
	}
}

func (p *Process) ended() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

func (p *Process) take(prefix string) (rest string, news <-chan struct{}, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, line := range p.lines {
		if rest, ok = strings.CutPrefix(line, prefix); ok {
			p.lines = p.lines[i+1:]
			return strings.TrimSpace(rest), nil, true
		}
	}
	p.lines = nil
	return "", p.news.Channel(), false
}

// PID is the child's process id.
func (p *Process) PID() int { return p.child.Pid }

// Signal sends a signal to the child.  It fails if the child has exited.
func (p *Process) Signal(s syscall.Signal) error {
	if err := p.child.Signal(s); err != nil {
		return fmt.Errorf("%s: %v: %w", p.Name, s, err)
	}
	return nil
}

// End sends a signal and waits for the child to exit.  After 20 s it kills the child and returns an
// error.  A non-zero exit code after SIGTERM is an error too.  Windows has no signals, so there the
// child is killed at once.
func (p *Process) End(s syscall.Signal) error {
	if runtime.GOOS == "windows" {
		s = syscall.SIGKILL
	}
	_ = p.child.Signal(s) // the child may have exited already
	late := time.NewTimer(20 * time.Second)
	defer late.Stop()
	select {
	case <-p.done:
	case <-late.C:
		_ = p.child.Kill()
		<-p.done
		return fmt.Errorf("%s did not end within 20 s of %v:\n%s", p.Name, s, p.Tail())
	}
	if s == syscall.SIGTERM && p.code != 0 {
		return fmt.Errorf("%s: %v after %v:\n%s", p.Name, p.how, s, p.Tail())
	}
	return nil
}

// EndAll calls [Process.End] on all processes concurrently.  It skips nil entries.
func EndAll(s syscall.Signal, ps ...*Process) error {
	errs := make([]error, len(ps))
	var wg sync.WaitGroup
	for i, p := range ps {
		if p != nil {
			wg.Go(func() { errs[i] = p.End(s) })
		}
	}
	wg.Wait()
	return errors.Join(errs...)
}
