package cluster

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/frames"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/segments"
	"github.com/pyro-cluster/pyro-cluster/internal/deadline"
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
	// requestVouched is a requestReadIndex or a requestRenew with a [voucher].
	requestVouched requestKind = 21
	// Kind 22 is reserved.  Older leaders send it before a leadership transfer, and ignore the error.

	// requestTimeLeft has the id of a lease.  The answer is its time left in nanoseconds.
	requestTimeLeft requestKind = 23
	// requestClock asks a node for its wall clock, in nanoseconds since 1970.
	requestClock requestKind = 24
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

// link is a connection to another node for requests.
type link struct {
	*frames.Link
	peer handshakeReply
}

func newLink(conn net.Conn, peer *handshakeReply, timeout, patience time.Duration) *link {
	ping := frames.Frame{Kind: byte(requestTerm), Body: binary.BigEndian.AppendUint32(nil, maxWaitMs)}
	return &link{frames.NewLink(conn, timeout, patience, ping), *peer}
}

// errLost means that the connection broke, or time ran out, while a request was under way.  The
// other node may have handled it.
var errLost = errors.New("cluster: no answer from the other node")

// call sends a request and waits for its answer.  It gives up when ctx ends or giveUp is closed.
// An error that wraps errNotRun means that the request was not sent, one that wraps errLost that it
// may have run.
func (l *link) call(ctx context.Context, kind requestKind, body []byte,
	giveUp <-chan struct{}) ([]byte, error) {
	ms := int64(maxWaitMs)
	if deadline, ok := ctx.Deadline(); ok {
		ms = min(max(time.Until(deadline).Milliseconds(), 1), maxWaitMs)
	}
	var wait [4]byte
	binary.BigEndian.PutUint32(wait[:], uint32(ms))
	switch f, err := l.Call(ctx, giveUp, byte(kind), wait[:], body); {
	case err == frames.ErrNotSent:
		return nil, fmt.Errorf("%w: %w", errNotRun, err)
	case err != nil:
		return nil, fmt.Errorf("%w: %w", errLost, err)
	case code(f.Kind) != codeOK:
		return nil, errorOf(code(f.Kind), string(f.Body))
	default:
		return f.Body, nil
	}
}

// links holds the connections of a node to others.  It makes them when they are needed, and keeps
// them.
type links struct {
	stream  *stream
	timeout time.Duration // of connecting
	// patience is that of [frames.NewLink].  With 0 no connection is watched.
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
		return d.err != nil || !d.link.IsAlive()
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
	d.link = newLink(conn, reply, p.timeout, p.patience)
	close(d.ready)
	d.link.Run()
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
			ctx, cancel := deadline.After(ctx, time.Duration(binary.BigEndian.Uint32(f.Body))*time.Millisecond)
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
