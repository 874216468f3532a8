// Package pyproc drives a Python process that answers requests.  Each request is a line of JSON on its
// standard input.  Each reply is a line of JSON on its standard output, with the id of its request.
package pyproc

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/proctree"
)

// exitTimeout is how long a process may take to exit after its input has been closed.
const exitTimeout = 5 * time.Second

// The errors of [Process.Await].
var (
	ErrTimeout = errors.New("no reply in time")
	ErrEnded   = errors.New("the process has ended")
)

// Header is embedded in each request and reply.  The reply with id 0 ends the start of the process.
type Header struct {
	ID uint64 `json:"id"`
}

func (h Header) id() uint64       { return h.ID }
func (h *Header) setID(id uint64) { h.ID = id }

// Request is a pointer to a struct that embeds [Header].
type Request interface{ setID(uint64) }

// Reply is a struct that embeds [Header].
type Reply interface{ id() uint64 }

// Process is a running Python.  It is safe for concurrent use.
type Process[R Reply] struct {
	tree  *proctree.Tree
	stray io.Writer
	ended chan struct{}
	how   string // how the process exited; set before ended is closed

	writing sync.Mutex // keeps concurrent requests from interleaving
	stdin   io.WriteCloser

	mu      sync.Mutex // protects what follows
	lastID  uint64
	pending map[uint64]func(R)
}

// Start starts cmd.  The reply with id 0 goes to started, and lines of the standard output that are
// no replies go to stray.  The caller calls Close.
func Start[R Reply](cmd *exec.Cmd, stray io.Writer, started func(R)) (*Process[R], error) {
	cmd.WaitDelay = time.Second // a child of the process may keep its output open
	requests, stdin, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer requests.Close()
	replies, stdout, err := os.Pipe()
	if err != nil {
		return nil, errors.Join(err, stdin.Close())
	}
	defer stdout.Close()
	cmd.Stdin, cmd.Stdout = requests, stdout
	tree, err := proctree.Start(cmd, 0)
	if err != nil {
		return nil, errors.Join(err, stdin.Close(), replies.Close())
	}
	p := &Process[R]{tree: tree, stray: stray, stdin: stdin, ended: make(chan struct{}), pending: map[uint64]func(R){0: started}}
	go p.supervise(replies)
	return p, nil
}

// supervise hands out the replies until the process has ended, and then ends its children.
func (p *Process[R]) supervise(replies *os.File) {
	defer close(p.ended)
	var reading sync.WaitGroup
	reading.Go(func() { p.read(replies) })

	_, p.how = p.tree.Finish()
	// On macOS, a child that has left the process group may keep the pipes open.
	p.stdin.Close()
	late := time.AfterFunc(time.Second, func() { replies.Close() })
	reading.Wait()
	late.Stop()
	replies.Close()
}

func (p *Process[R]) read(replies io.Reader) {
	lines := bufio.NewReader(replies)
	for {
		line, err := lines.ReadBytes('\n')
		if err != nil {
			return
		}
		var r R
		if json.Unmarshal(line, &r) != nil {
			// The interpreter may print before our program runs, as a sitecustomize module does.
			_, _ = p.stray.Write(line)
			continue
		}
		p.mu.Lock()
		answered := p.pending[r.id()]
		p.mu.Unlock()
		if answered != nil {
			answered(r)
		}
		// A request counts as running until its reply has been dealt with.
		p.forget(r.id())
	}
}

func (p *Process[R]) forget(id uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.pending, id)
}

// Send makes a request.  answered gets the reply, however late that comes, and must not block.
// Send fails only if the request cannot be encoded.
func (p *Process[R]) Send(q Request, answered func(R)) error {
	p.mu.Lock()
	p.lastID++
	id := p.lastID
	p.pending[id] = answered
	p.mu.Unlock()

	q.setID(id)
	err := p.Tell(q)
	if err != nil {
		p.forget(id)
	}
	return err
}

// Tell writes a value to the process, and expects no reply.  It fails only if the value cannot be encoded.
func (p *Process[R]) Tell(value any) error {
	line, err := json.Marshal(value)
	if err != nil {
		return err
	}
	p.writing.Lock()
	defer p.writing.Unlock()
	_, _ = p.stdin.Write(append(line, '\n')) // fails only if the process has ended, which Await reports
	return nil
}

// Await returns the reply that comes on a channel.  A nil limit never ends the wait.
func (p *Process[R]) Await(ctx context.Context, replies <-chan R, limit <-chan time.Time) (R, error) {
	var none R
	select {
	case r := <-replies:
		return r, nil
	case <-limit:
		return none, ErrTimeout
	case <-ctx.Done():
		return none, context.Cause(ctx)
	case <-p.ended:
	}
	// The process may have replied just before it ended.
	select {
	case r := <-replies:
		return r, nil
	default:
		return none, ErrEnded
	}
}

// Running returns the number of requests without a reply.
func (p *Process[R]) Running() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.pending)
}

// Ended is closed when the process has ended, and all its output has been read.
func (p *Process[R]) Ended() <-chan struct{} { return p.ended }

// ExitState says how the process exited.  It must have ended.
func (p *Process[R]) ExitState() string { return p.how }

// Interrupt raises KeyboardInterrupt in the main thread.  Windows can only kill the process.
func (p *Process[R]) Interrupt() {
	if p.tree.Command.Signal(os.Interrupt) != nil {
		p.Kill()
	}
}

// Kill kills the process and its children, and does not wait.
func (p *Process[R]) Kill() { p.tree.SignalAll(syscall.SIGKILL) }

// Close asks the process to exit, and returns when it has ended.
func (p *Process[R]) Close() {
	p.stdin.Close()
	select {
	case <-p.ended:
	case <-time.After(exitTimeout):
		p.Kill()
		<-p.ended
	}
}
