package sandbox

import (
	"bufio"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
)

// The two processes communicate over a Unix socket, with one connection for each running module.
// The host sends a visit.  The child then makes requests, which the host answers, until it sends
// the outcome.  The host closes the connection to terminate the module.

// Messages are gob, except for Data, which follows as raw bytes: a state may be large, and gob
// would copy it several times.

// message is a message from the child to the host.
type message struct {
	Kind           kind
	Object, Method string
	Outcome        Outcome // its State is in Data
	Error          wireError
	Size           int // length of Data
	Data           []byte
}

type kind uint8

const (
	askModule kind = iota
	askCall
	askSave
	askLeads
	tellLog // has no answer
	tellOutcome
)

// order is a message from the host to the child: a visit to run, or the reply to a message.
type order struct {
	Visit *Visit // its State is in Data
	Error wireError
	Size  int // length of Data
	Data  []byte
}

// wireError is the encoding of an error.
type wireError struct {
	Text string // empty for none
	Stop bool
}

func wireErrorOf(err error) wireError {
	if err == nil {
		return wireError{}
	}
	_, stop := errors.AsType[*Stop](err)
	return wireError{err.Error(), stop}
}

func (p wireError) err() error {
	switch {
	case p.Text == "":
		return nil
	case p.Stop:
		return &Stop{p.Text}
	}
	return errors.New(p.Text)
}

// link is a connection between the processes.
type link struct {
	net.Conn
	reader *bufio.Reader // buffered here, so that the decoder does not read ahead
	writer *bufio.Writer
	in     *gob.Decoder
	out    *gob.Encoder
}

// linkBytes is the size of the socket's send buffer, which holds most states.
const linkBytes = 2 << 20

func newLink(c net.Conn) *link {
	if c, ok := c.(*net.UnixConn); ok {
		_ = c.SetWriteBuffer(linkBytes) // a smaller buffer only costs context switches
	}
	l := &link{Conn: c, reader: bufio.NewReader(c), writer: bufio.NewWriter(c)}
	l.in, l.out = gob.NewDecoder(l.reader), gob.NewEncoder(l.writer)
	return l
}

func (l *link) tell(m message) error {
	data := m.Data
	m.Size, m.Data = len(data), nil
	return l.send(m, data)
}

func (l *link) order(o order) error {
	data := o.Data
	o.Size, o.Data = len(data), nil
	return l.send(o, data)
}

func (l *link) send(head any, data []byte) error {
	if err := l.out.Encode(head); err != nil {
		return err
	}
	if _, err := l.writer.Write(data); err != nil {
		return err
	}
	return l.writer.Flush()
}

// data reads the raw bytes after a message.  The size is trusted, since the peer is this program.
func (l *link) data(size int) ([]byte, error) {
	if size == 0 {
		return nil, nil
	}
	b := newBuffer(size)
	_, err := io.ReadFull(l.reader, b)
	return b, err
}

func (l *link) nextMessage() (m message, err error) {
	if err = l.in.Decode(&m); err == nil {
		m.Data, err = l.data(m.Size)
	}
	return m, err
}

func (l *link) nextOrder() (o order, err error) {
	if err = l.in.Decode(&o); err == nil {
		o.Data, err = l.data(o.Size)
	}
	return o, err
}

// Process runs modules in a child process, and starts it again when it has died.
type Process struct {
	command func(ctx context.Context, socket string) *exec.Cmd
	logger  *slog.Logger

	mu     sync.Mutex
	child  *child // nil until the first child has started
	closed bool
}

// child is a process that runs [Serve].
type child struct {
	socket string
	cmd    *exec.Cmd
	stdin  io.Closer     // closing it stops the child, so the child ends when this program dies
	ended  chan struct{} // closed when the child has ended
	idle   chan *link    // pool of connections for later visits
}

// NewProcess returns a runner whose child process starts with the first module.  The command must
// call [Serve] with the path of the socket.
func NewProcess(command func(ctx context.Context, socket string) *exec.Cmd, logger *slog.Logger) *Process {
	return &Process{command: command, logger: logger}
}

// Close implements [Runner].
func (p *Process) Close() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	if p.child == nil {
		return nil
	}
	return p.child.end()
}

// end kills the child, closes its idle connections, and removes the directory of its socket.
func (c *child) end() error {
	_ = c.stdin.Close()
	_ = c.cmd.Process.Kill() // it may have ended
	<-c.ended
	for {
		select {
		case l := <-c.idle:
			_ = l.Close()
		default:
			return os.RemoveAll(filepath.Dir(c.socket))
		}
	}
}

// ErrGone means that a module was lost with its process.  Usually that is not the module's fault.
var ErrGone = errors.New("the process that runs agents has ended")

// Run implements [Runner].
func (p *Process) Run(ctx context.Context, v Visit, w World) (Outcome, error) {
	if v.Alone {
		own := NewProcess(p.command, p.logger)
		defer own.Close()
		v.Alone = false
		return own.Run(ctx, v, w)
	}
	c, l, err := p.connect(ctx)
	if err != nil {
		return Outcome{}, err
	}
	stop := context.AfterFunc(ctx, func() { _ = l.Close() }) // closing the link terminates the module
	outcome, err := l.run(ctx, v, w)
	switch {
	case !stop():
		return Outcome{}, context.Cause(ctx)
	case err != nil:
		_ = l.Close()
		return Outcome{}, fmt.Errorf("%w: %w", ErrGone, err)
	}
	select {
	case c.idle <- l:
	default:
		_ = l.Close()
	}
	return outcome.Outcome, outcome.Error.err()
}

// run serves the child's requests until it sends the outcome.
func (l *link) run(ctx context.Context, v Visit, w World) (message, error) {
	state := v.State
	v.State = nil
	if err := l.order(order{Visit: &v, Data: state}); err != nil {
		return message{}, err
	}
	for {
		m, err := l.nextMessage()
		if err != nil {
			return m, err
		}
		var r order
		switch m.Kind {
		case askModule:
			r.Data, err = w.Module(ctx)
		case askCall:
			r.Data, err = w.Call(ctx, m.Object, m.Method, m.Data)
		case askSave:
			err = w.Save(ctx, m.Data)
		case askLeads:
			err = w.Leads(ctx, m.Object)
		case tellLog:
			w.Log(string(m.Data))
			continue
		case tellOutcome:
			m.Outcome.State = m.Data
			return m, nil
		}
		r.Error = wireErrorOf(err)
		if err := l.order(r); err != nil {
			return m, err
		}
	}
}

// connect returns a connection to the child, which it starts if there is none.
func (p *Process) connect(ctx context.Context) (*child, *link, error) {
	p.mu.Lock()
	c, err := p.childLocked()
	p.mu.Unlock()
	if err != nil {
		return nil, nil, err
	}
	select {
	case l := <-c.idle:
		return c, l, nil
	default:
	}
	conn, err := new(net.Dialer).DialContext(ctx, "unix", c.socket)
	if err != nil {
		return nil, nil, fmt.Errorf("%w: %w", ErrGone, err)
	}
	return c, newLink(conn), nil
}

func (p *Process) childLocked() (*child, error) {
	if p.closed {
		return nil, ErrGone
	}
	if p.child != nil {
		select {
		case <-p.child.ended:
			p.logger.Warn("the process that runs agents has ended, and is started again", slog.Any("status", p.child.cmd.ProcessState))
			_ = p.child.end()
		default:
			return p.child, nil
		}
	}
	c, err := p.start()
	if err == nil {
		p.child = c
	}
	return c, err
}

// start starts a child, and returns when it listens.
func (p *Process) start() (_ *child, err error) {
	dir, err := os.MkdirTemp("", "pyro-cluster-agents-")
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			_ = os.RemoveAll(dir)
		}
	}()
	c := &child{socket: filepath.Join(dir, "socket"), ended: make(chan struct{}), idle: make(chan *link, 64)}
	c.cmd = p.command(context.Background(), c.socket)
	stdin, err := c.cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	stdout, err := c.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	c.stdin = stdin
	if err := c.cmd.Start(); err != nil {
		return nil, err
	}
	_, err = stdout.Read(make([]byte, 1)) // the first byte means that the child listens
	go func() {
		var watching sync.WaitGroup
		watching.Go(func() { watchHeartbeats(stdout, func() { _ = c.cmd.Process.Kill() }) })
		_ = c.cmd.Wait() // its state is logged
		watching.Wait()  // stdout is closed now
		close(c.ended)
	}()
	if err != nil {
		_ = c.end()
		return nil, fmt.Errorf("the process that runs agents did not start: %v", c.cmd.ProcessState)
	}
	return c, nil
}

// Serve runs modules for a [Process] until stdin is closed.  It writes to stdout once it listens,
// and then periodically as a heartbeat.
func Serve(ctx context.Context, socket, cacheDir string, stdin io.Reader, stdout io.Writer) error {
	s, err := New(ctx, cacheDir)
	if err != nil {
		return err
	}
	defer s.Close()
	s.isChild = true
	// Make Linux's OOM killer choose this process before the host.  Other systems have no such
	// file.
	_ = os.WriteFile("/proc/self/oom_score_adj", []byte("1000"), 0)
	ln, err := net.Listen("unix", socket)
	if err != nil {
		return err
	}
	// Remove the socket's directory, which a killed host would leave behind.  This does nothing if
	// other files are in it.
	defer func() { _ = os.Remove(filepath.Dir(socket)) }()
	defer ln.Close()
	if _, err := stdout.Write([]byte("\n")); err != nil {
		return err
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	go func() {
		_, _ = io.Copy(io.Discard, stdin) // returns when the host process ends, even by a crash
		stop()
		_ = ln.Close()
	}()
	var visits sync.WaitGroup
	defer visits.Wait()
	defer stop()
	visits.Go(func() { writeHeartbeats(ctx, stdout) })
	for {
		conn, err := ln.Accept()
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		visits.Go(func() { serveLink(ctx, s, newLink(conn)) })
	}
}

// serveLink runs one module after the other.
func serveLink(ctx context.Context, s *Sandbox, l *link) {
	ctx, cancel := context.WithCancel(ctx)
	w := &remoteWorld{link: l, orders: make(chan order)}
	var reader sync.WaitGroup
	defer reader.Wait()
	defer cancel()
	stop := context.AfterFunc(ctx, func() { _ = l.Close() })
	defer stop()
	defer l.Close()
	reader.Go(func() { // read continuously, to notice when the host closes the connection
		defer cancel()
		for {
			o, err := l.nextOrder()
			if err != nil {
				return
			}
			select {
			case w.orders <- o:
			case <-ctx.Done():
				return
			}
		}
	})
	for {
		select {
		case o := <-w.orders:
			if o.Visit == nil {
				return
			}
			o.Visit.State = o.Data
			outcome, err := s.Run(ctx, *o.Visit, w)
			state := outcome.State
			outcome.State = nil
			if l.tell(message{Kind: tellOutcome, Outcome: outcome, Error: wireErrorOf(err), Data: state}) != nil {
				return
			}
			freeBuffers(o.Data, state)
		case <-ctx.Done():
			return
		}
	}
}

// remoteWorld is the child's World: it forwards to the host.
type remoteWorld struct {
	link   *link
	orders chan order
}

func (w *remoteWorld) ask(ctx context.Context, m message) ([]byte, error) {
	if err := w.link.tell(m); err != nil {
		return nil, err
	}
	select {
	case o := <-w.orders:
		return o.Data, o.Error.err()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

func (w *remoteWorld) Module(ctx context.Context) ([]byte, error) {
	return w.ask(ctx, message{Kind: askModule})
}

func (w *remoteWorld) Call(ctx context.Context, object, method string, args []byte) ([]byte, error) {
	return w.ask(ctx, message{Kind: askCall, Object: object, Method: method, Data: args})
}

func (w *remoteWorld) Save(ctx context.Context, state []byte) error {
	_, err := w.ask(ctx, message{Kind: askSave, Data: state})
	return err
}

func (w *remoteWorld) Leads(ctx context.Context, site string) error {
	_, err := w.ask(ctx, message{Kind: askLeads, Object: site})
	return err
}

func (w *remoteWorld) Log(line string) {
	_ = w.link.tell(message{Kind: tellLog, Data: []byte(line)}) // if the host is gone, the next message fails too
}
