package transport

import (
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"sync"
	"time"
)

// MaxWaitMillis is the longest timeout of a request.  The body of a request begins with its timeout:
// 4 bytes, big endian, in milliseconds.
const MaxWaitMillis = 1 << 31

// RequestKind is the kind of a request's frame.  Package cluster defines the kinds.
type RequestKind uint8

// Ping is a kind that every node answers at once, whatever the body.
const Ping RequestKind = 7

// ErrorDecoder converts a response with a nonzero code to an error.
type ErrorDecoder func(code byte, text string) error

// Link is a multiplexed connection to another node for requests.  It is safe for concurrent use.
type Link struct {
	*mux
	Peer   Reply // the other node's handshake reply
	decode ErrorDecoder
}

func newLink(conn net.Conn, peer *Reply, timeout, pingAfter time.Duration, decode ErrorDecoder) *Link {
	ping := frame{Kind: byte(Ping), Body: binary.BigEndian.AppendUint32(nil, MaxWaitMillis)}
	return &Link{newMux(conn, timeout, pingAfter, ping), *peer, decode}
}

// Call sends a request and waits for its answer.  It gives up when ctx ends or giveUp is closed.
// An error that wraps ErrNotRun means that the request was not sent, one that wraps ErrLost that it
// may have run.
func (l *Link) Call(ctx context.Context, kind RequestKind, body []byte,
	giveUp <-chan struct{}) ([]byte, error) {
	ms := int64(MaxWaitMillis)
	if deadline, ok := ctx.Deadline(); ok {
		ms = min(max(time.Until(deadline).Milliseconds(), 1), MaxWaitMillis)
	}
	var wait [4]byte
	binary.BigEndian.PutUint32(wait[:], uint32(ms))
	switch f, err := l.roundTrip(ctx, giveUp, byte(kind), wait[:], body); {
	case err == errNotSent:
		return nil, fmt.Errorf("%w: %w", ErrNotRun, err)
	case err != nil:
		return nil, fmt.Errorf("%w: %w", ErrLost, err)
	case f.Kind != 0:
		return nil, l.decode(f.Kind, string(f.Body))
	default:
		return f.Body, nil
	}
}

// Pool holds a node's links to the others, and dials them on demand.
type Pool struct {
	port    *Port
	timeout time.Duration // limits each dial and each write
	// PingAfter is the keepalive period, see newMux; 0 disables keepalives.  Set it before the
	// first use.
	PingAfter time.Duration
	decode    ErrorDecoder
	wg        sync.WaitGroup

	mu     sync.Mutex          // guards what follows
	byKey  map[string]*dialing // keyed by "id@address"
	closed bool
}

// NewPool returns a pool that dials through port.  The timeout bounds each dial and each write.
func NewPool(port *Port, timeout time.Duration, decode ErrorDecoder) *Pool {
	return &Pool{port: port, timeout: timeout, decode: decode, byKey: map[string]*dialing{}}
}

// dialing is a link, or the attempt to get one, that callers share.
type dialing struct {
	ready chan struct{}
	link  *Link
	err   error
}

// Get returns a link to the node at that address.  The node must have that id, unless id is empty.
func (p *Pool) Get(ctx context.Context, address, id string) (*Link, error) {
	return p.get(ctx, address, id, nil)
}

// get is Get that also ends when giveUp is closed.  The dial goes on for other callers.
func (p *Pool) get(ctx context.Context, address, id string, giveUp <-chan struct{}) (*Link, error) {
	key := id + "@" + address
	p.mu.Lock()
	if p.closed {
		p.mu.Unlock()
		return nil, fmt.Errorf("%w: %w", ErrNotRun, ErrStopped)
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
	case <-giveUp:
		return nil, fmt.Errorf("%w: dial %s: given up", ErrNotRun, address)
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: dial %s: %w", ErrNotRun, address, context.Cause(ctx))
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

func (p *Pool) dial(d *dialing, address, id string) {
	ctx, cancel := context.WithTimeout(p.port.ctx, p.timeout)
	defer cancel()
	conn, reply, err := p.port.Connect(ctx, KindRequest, address, id)
	if err != nil {
		d.err = fmt.Errorf("%w: %w", ErrNotRun, err)
		close(d.ready)
		return
	}
	d.link = newLink(conn, reply, p.timeout, p.PingAfter, p.decode)
	close(d.ready)
	d.link.Run()
}

// Call sends a request to the node at that address; see [Link.Call].
func (p *Pool) Call(ctx context.Context, address, id string, kind RequestKind, body []byte,
	giveUp <-chan struct{}) ([]byte, error) {
	l, err := p.get(ctx, address, id, giveUp)
	if err != nil {
		return nil, err
	}
	return l.Call(ctx, kind, body, giveUp)
}

// Close returns when all connections have ended.  The port must be closed.
func (p *Pool) Close() {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	p.wg.Wait()
}

// Line connects to a node for one request at a time, until ctx ends.  The pool does not keep it.
func (p *Pool) Line(ctx context.Context, address, id string) (*Line, error) {
	connecting, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	conn, _, err := p.port.Connect(connecting, KindRequest, address, id)
	if err != nil {
		return nil, err
	}
	return NewLine(ctx, conn), nil
}
