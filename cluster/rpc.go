package cluster

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/frames"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/segments"
	"github.com/pyro-cluster/pyro-cluster/internal/patience"
)

// Requests between nodes share one connection for each pair of nodes and direction; only the
// leader's questions for reads have another one.  Answers come in any order.  DESIGN.md says why
// core does not carry them.  The kind of a frame is a requestKind, or the code of an answer.  The
// body of a request begins with 4 bytes, big endian: the milliseconds that its caller waits.
const maxWaitMs = 1 << 31

type requestKind uint8

const (
	requestStatus    requestKind = 1
	requestPromise   requestKind = 2
	requestRefuse    requestKind = 3
	requestJoin      requestKind = 4
	requestApply     requestKind = 5
	requestReadIndex requestKind = 6
	requestTerm      requestKind = 7
	requestTransfer  requestKind = 8
	requestRemove    requestKind = 9
	requestAnnounce  requestKind = 10
	requestMessage   requestKind = 11
	requestProgress  requestKind = 12
	requestLead      requestKind = 13
	// requestHealth asks a node whether it is ready, which leader it knows, and how far its state
	// is.  It is answered without a majority.
	requestHealth requestKind = 14
	// requestReach asks a node to dial back to the address that the asking node advertises.  The
	// answer is empty if that node answered there, and else says what is wrong.
	requestReach requestKind = 15
	// requestMissing asks a voter whether it misses the leader, too.
	requestMissing requestKind = 16
	// requestFormat asks a node for the highest format of the log that it can read.
	requestFormat requestKind = 17
	requestRenew  requestKind = 18
	// requestEvents asks a node for a part of a segment.
	requestEvents requestKind = 19
	// requestWanted asks a node how many segments it lacks that another one may have.
	requestWanted requestKind = 20
)

// code is the outcome of a request.
type code uint8

const codeOK code = 0

// codes maps errors to the wire and back.
var codes = []struct {
	code code
	err  error
}{
	{1, errNotRun},
	{2, ErrUnknownOutcome},
	{3, ErrNoLeader},
	{4, ErrWrongCluster},
	{5, ErrRemoved},
	{6, ErrUnknownNode},
	{7, ErrStopped},
	{codeOther, errAnswer},
	{9, segments.ErrRemoved},
	{10, segments.ErrMissing},
}

const codeOther code = 8

// errAnswer stands for any error of the answering node that codes does not list.  It is final.
var errAnswer = errors.New("cluster")

func codeOf(err error) code {
	if err == nil {
		return codeOK
	}
	for _, c := range codes {
		if errors.Is(err, c.err) {
			return c.code
		}
	}
	return codeOther
}

// answerError is an error of another node.  It matches its sentinel and has the other node's text.
type answerError struct {
	kind error
	text string
}

func (e *answerError) Error() string { return e.text }
func (e *answerError) Unwrap() error { return e.kind }

func errorOf(c code, text string) error {
	for _, known := range codes {
		if known.code == c {
			return &answerError{known.err, text}
		}
	}
	return &answerError{errAnswer, fmt.Sprintf("cluster: answer of unknown code %d: %s", c, text)}
}

// link is a connection to another node for requests.  Many requests can be under way at once.
type link struct {
	conn    net.Conn
	peer    handshakeReply
	w       frames.Writer
	done    chan struct{} // closed when reading has ended
	watched bool          // watch finds out when the connection is dead

	mu      sync.Mutex // guards what follows
	number  uint64
	pending map[uint64]chan frames.Frame
	heard   uint64 // answers so far
	closed  bool
}

func newLink(conn net.Conn, peer *handshakeReply, timeout time.Duration) *link {
	return &link{
		conn: conn, peer: *peer, w: frames.Writer{Conn: conn, Timeout: timeout},
		done: make(chan struct{}), pending: map[uint64]chan frames.Frame{},
	}
}

// read hands out answers until the connection ends.
func (l *link) read() {
	defer close(l.done)
	defer l.conn.Close()
	r := bufio.NewReader(l.conn)
	for {
		f, err := frames.Read(r)
		l.mu.Lock()
		if err != nil {
			l.closed = true
			for _, c := range l.pending {
				close(c)
			}
			clear(l.pending)
			l.mu.Unlock()
			return
		}
		c := l.pending[f.Number]
		delete(l.pending, f.Number)
		l.heard++
		l.mu.Unlock()
		if c != nil {
			c <- f // has room for the one answer
		}
	}
}

// errLost means that the connection broke, or time ran out, while a request was under way.  The
// other node may have handled it.
var errLost = errors.New("cluster: no answer from the other node")

// call sends a request and waits for its answer.  It gives up when ctx ends or giveUp is closed.
// An error that wraps errNotRun means that the request was not sent, one that wraps errLost that it
// may have run.
func (l *link) call(ctx context.Context, kind requestKind, body []byte,
	giveUp <-chan struct{}) ([]byte, error) {
	c := make(chan frames.Frame, 1)
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		return nil, fmt.Errorf("%w: connection closed", errNotRun)
	}
	l.number++
	number, heard := l.number, l.heard
	l.pending[number] = c
	l.mu.Unlock()

	ms := int64(maxWaitMs)
	if deadline, ok := ctx.Deadline(); ok {
		ms = min(max(time.Until(deadline).Milliseconds(), 1), maxWaitMs)
	}
	var wait [4]byte
	binary.BigEndian.PutUint32(wait[:], uint32(ms))
	if err := l.w.Write(number, byte(kind), wait[:], body); err != nil {
		l.forget(number)
		l.conn.Close()
		return nil, fmt.Errorf("%w: %w", errLost, err)
	}
	select {
	case f, ok := <-c:
		if !ok {
			return nil, fmt.Errorf("%w: connection closed", errLost)
		}
		if code(f.Kind) == codeOK {
			return f.Body, nil
		}
		return nil, errorOf(code(f.Kind), string(f.Body))
	case <-giveUp:
		l.forget(number)
		return nil, fmt.Errorf("%w: given up", errLost)
	case <-ctx.Done():
		// If no answer has come since the request was sent, the connection may be dead.  Or the
		// caller is impatient, and the other node merely busy: to close the connection would fail
		// the requests of all others.  So the answer stays due, which has watch look whether the
		// connection lives.
		if !l.watched && l.forget(number) == heard && ctx.Err() == context.DeadlineExceeded {
			l.conn.Close()
		}
		return nil, fmt.Errorf("%w: %w", errLost, context.Cause(ctx))
	}
}

// watch closes a connection that the network has forgotten.  Calls that are under way then fail,
// and their callers send them again over a new one.
//
// It looks once in each period.  When answers are due and none has come for a period, it sends a
// question that is answered at once.  When nothing has come for two more periods, it closes the
// connection.
func (l *link) watch(period time.Duration) {
	tick := time.NewTicker(period)
	defer tick.Stop()
	seen := uint64(0)
	for silent := 0; ; {
		select {
		case <-tick.C:
		case <-l.done:
			return
		}
		l.mu.Lock()
		heard, due := l.heard, len(l.pending) > 0
		l.mu.Unlock()
		if !due || heard != seen {
			silent, seen = 0, heard
			continue
		}
		switch silent++; silent {
		case 1:
			l.ping()
		case 3:
			l.conn.Close()
			return
		}
	}
}

// ping sends a question that the other side answers without waiting for anything.  read takes the
// answer, which nobody waits for.
func (l *link) ping() {
	l.mu.Lock()
	l.number++
	number := l.number
	if !l.closed {
		l.pending[number] = make(chan frames.Frame, 1)
	}
	l.mu.Unlock()
	if l.w.Write(number, byte(requestTerm), binary.BigEndian.AppendUint32(nil, maxWaitMs)) != nil {
		l.conn.Close()
	}
}

// forget gives a request up, and returns how many answers the link has had.
func (l *link) forget(number uint64) (heard uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.pending, number)
	return l.heard
}

func (l *link) alive() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.closed
}

// links holds the connections of a node to others.  It makes them when they are needed, and keeps
// them.
type links struct {
	stream  *stream
	timeout time.Duration // of connecting
	// patience is the period of [link.watch].  With 0 no connection is watched.
	patience time.Duration
	wg       sync.WaitGroup

	mu     sync.Mutex          // guards what follows
	byKey  map[string]*dialing // by "id@address"
	closed bool
}

func newLinks(s *stream, timeout time.Duration) *links {
	return &links{stream: s, timeout: timeout, byKey: map[string]*dialing{}}
}

// dialing is a link, or the attempt to get one, that callers share.
type dialing struct {
	ready chan struct{}
	link  *link
	err   error
}

// get returns a link to the node at that address.  The node must have that id, unless id is empty.
func (p *links) get(ctx context.Context, address, id string) (*link, error) {
	key := id + "@" + address
	p.mu.Lock()
	if p.closed {
		p.mu.Unlock()
		return nil, fmt.Errorf("%w: %w", errNotRun, ErrStopped)
	}
	d := p.byKey[key]
	if d == nil || d.over() {
		d = &dialing{ready: make(chan struct{})}
		p.byKey[key] = d
		p.wg.Go(func() { p.dial(d, address, id) })
	}
	p.mu.Unlock()
	select {
	case <-d.ready:
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: dial %s: %w", errNotRun, address, context.Cause(ctx))
	}
	return d.link, d.err
}

// over reports whether the attempt failed or its link has ended.
func (d *dialing) over() bool {
	select {
	case <-d.ready:
		return d.err != nil || !d.link.alive()
	default:
		return false
	}
}

func (p *links) dial(d *dialing, address, id string) {
	ctx, cancel := context.WithTimeout(p.stream.ctx, p.timeout)
	defer cancel()
	conn, reply, err := p.stream.connect(ctx, kindRequest, address, id)
	if err != nil {
		d.err = fmt.Errorf("%w: %w", errNotRun, err)
		close(d.ready)
		return
	}
	d.link = newLink(conn, reply, p.timeout)
	d.link.watched = p.patience > 0
	close(d.ready)
	if d.link.watched {
		p.wg.Go(func() { d.link.watch(p.patience) })
	}
	d.link.read()
}

// call sends a request to the node at that address; see [link.call].
func (p *links) call(ctx context.Context, address, id string, kind requestKind, body []byte,
	giveUp <-chan struct{}) ([]byte, error) {
	l, err := p.get(ctx, address, id)
	if err != nil {
		return nil, err
	}
	return l.call(ctx, kind, body, giveUp)
}

// close returns when all connections have ended.  The stream must be closed.
func (p *links) close() {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	p.wg.Wait()
}

// requestServer returns a server that has handle answer requests.
func requestServer(timeout time.Duration, handle func(context.Context, requestKind, []byte) ([]byte, error)) frames.Server {
	return frames.Server{
		Timeout: timeout, MinBytes: 4,
		Quick: func(kind byte) bool { return requestKind(kind) == requestTerm || requestKind(kind) == requestStatus },
		Handle: func(ctx context.Context, f frames.Frame) (byte, []byte) {
			ctx, cancel := patience.Limit(ctx, time.Duration(binary.BigEndian.Uint32(f.Body))*time.Millisecond)
			defer cancel()
			body, err := handle(ctx, requestKind(f.Kind), f.Body[4:])
			if err != nil {
				body = []byte(err.Error())
				body = body[:min(len(body), maxPreamble)]
			}
			return byte(codeOf(err)), body
		},
	}
}
