package transport

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/raftext"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/openfiles"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/socket"
)

// Limits of the node-to-node port.
const (
	maxConns         = 1024
	handshakeTimeout = 5 * time.Second
	keepAlive        = 5 * time.Second
)

// Config describes a [Port].
type Config struct {
	Listen    string // host:port; port 0 picks one
	Advertise string // empty means the address that Listen has bound
	TLS       TLS
	Timeout   time.Duration // idle deadline during one of raft's requests
	Logger    *slog.Logger
	Network   Network
	// PeerService is a host:port that leads to any node, or empty.
	PeerService string
	// Cut, if not nil, refuses all new connections while it returns true.  It is for tests.
	Cut func() bool
}

// Handler is the node's side of the handshake, and serves its requests.
type Handler struct {
	// Hello returns this node's handshake message for a connection that it dials.
	Hello func(ConnKind) Hello
	// Admit accepts or rejects the hello of a node that dialed this one.
	Admit func(*Hello) Reply
	// IsMember reports whether an admitted hello has the id and the address of a member.
	IsMember func(*Hello) bool
	// Verify checks the process that accepted a connection of this node at address.
	Verify func(address string, r *Reply) (status Status, why string)
	// Refused is called with each reply that refuses this node.
	Refused func(ConnKind, *Reply, error)
	// Serve handles a connection for requests until it ends.
	Serve func(context.Context, net.Conn, *Hello)
}

// Port is the one listener of a node, and dials the other nodes.  The hello of a connection tells
// whether it is raft's or for requests.  To raft, Port is the stream layer.
type Port struct {
	Advertise string // host:port at which other nodes reach this one

	c        Config
	handler  Handler // set by Start
	listener net.Listener
	dialer   dialer
	resolved resolvedNames

	ctx    context.Context // ends with the port
	cancel context.CancelFunc
	raft   chan net.Conn
	wg     sync.WaitGroup

	Warned raftext.Warnings

	mu     sync.Mutex
	conns  map[net.Conn]bool // all open *trackedConn; true means admitted without TLS
	closed bool
}

var _ raft.StreamLayer = (*Port)(nil)

// Listen binds the address.  The port accepts connections after Start.
func Listen(ctx context.Context, c Config) (*Port, error) {
	c.Network = c.Network.withDefaults()
	l, err := c.Network.Listen(ctx, c.Listen)
	if err != nil {
		return nil, fmt.Errorf("cluster: listen for other nodes: %w", err)
	}
	l = openfiles.Kept().Listener(l, openfiles.Peer, c.Logger)
	s := &Port{
		c: c, listener: l, Advertise: c.Advertise, dialer: dialer{dial: c.Network.Dial},
		raft: make(chan net.Conn), conns: map[net.Conn]bool{},
	}
	if s.Advertise == "" {
		host, _, err := net.SplitHostPort(c.Listen)
		_, port, err2 := net.SplitHostPort(l.Addr().String())
		if err = errors.Join(err, err2); err != nil {
			return nil, errors.Join(err, l.Close())
		}
		s.Advertise = net.JoinHostPort(host, port)
	}
	s.ctx, s.cancel = context.WithCancel(context.WithoutCancel(ctx))
	return s, nil
}

// Start accepts connections until Close.  The port must not dial before.
func (s *Port) Start(h Handler) {
	s.handler = h
	s.wg.Go(s.acceptLoop)
}

// Context returns a context that ends with Close.
func (s *Port) Context() context.Context { return s.ctx }

// Go runs f, which must return after Close, in a goroutine that [Port.Wait] waits for.
func (s *Port) Go(f func()) { s.wg.Go(f) }

func (s *Port) acceptLoop() {
	for {
		conn, err := s.listener.Accept()
		if err != nil {
			if s.ctx.Err() != nil {
				return
			}
			s.c.Logger.Warn("cluster: accept", "err", err) // out of file descriptors, mostly
			select {
			case <-time.After(50 * time.Millisecond):
			case <-s.ctx.Done():
			}
			continue
		}
		if c, ok := s.track(conn); ok {
			s.wg.Go(func() { s.handle(c) })
		}
	}
}

// track counts a connection until it is closed.  It closes the connection and returns false if
// there are too many, or the port has ended.
func (s *Port) track(conn net.Conn) (*trackedConn, bool) {
	if tcp, ok := conn.(*net.TCPConn); ok {
		tcp.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: keepAlive, Interval: keepAlive, Count: 3})
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || (len(s.conns) >= maxConns && !s.dropStrangerLocked()) || (s.c.Cut != nil && s.c.Cut()) {
		conn.Close()
		return nil, false
	}
	c := &trackedConn{Conn: socket.Wrap(conn), stream: s}
	s.conns[c] = false
	return c, true
}

// dropStrangerLocked makes room for a connection by closing a random one whose peer has not
// identified itself yet.  A node does so within milliseconds, so a client that opens connections and
// stays silent mostly evicts its own connections.
func (s *Port) dropStrangerLocked() bool {
	for conn := range s.conns {
		if c, ok := conn.(*trackedConn); ok && c.node == "" {
			delete(s.conns, c)
			c.Conn.Close()
			return true
		}
	}
	return false
}

// trackedConn is a connection with another node, in either direction.
type trackedConn struct {
	net.Conn
	stream *Port
	peeked []byte // bytes that peek took, and Read returns first
	// node and history identify the process at the other end, after the handshake.  Port.mu guards
	// them.
	node    string
	history []uint64
}

// peek returns the first byte without taking it.
func (c *trackedConn) peek() (byte, error) {
	b := make([]byte, 1)
	_, err := io.ReadFull(c.Conn, b)
	c.peeked = b
	return b[0], err
}

func (c *trackedConn) Read(b []byte) (int, error) {
	if len(c.peeked) == 0 {
		return c.Conn.Read(b)
	}
	n := copy(b, c.peeked)
	c.peeked = c.peeked[n:]
	return n, nil
}

// identify notes which process is at the other end of a connection.
func (s *Port) identify(c *trackedConn, node string, l []uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c.node, c.history = node, l
}

// Sever closes each connection with the given node, unless keep returns true for the history of the
// process at its other end.
func (s *Port) Sever(node string, keep func([]uint64) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for conn := range s.conns {
		if c, ok := conn.(*trackedConn); ok && c.node == node && !keep(c.history) {
			c.Conn.Close()
		}
	}
}

func (c *trackedConn) Close() error {
	c.stream.mu.Lock()
	delete(c.stream.conns, c)
	c.stream.mu.Unlock()
	return c.Conn.Close()
}

// handle answers the hello of a connection, and hands the connection to raft or to serve.
func (s *Port) handle(conn *trackedConn) {
	p, secured, err := s.answer(conn)
	if err != nil {
		conn.Close()
		s.logRefused(conn.RemoteAddr(), err)
		return
	}
	s.admitted(secured, p.ID)
	switch p.Kind {
	case KindRequest:
		s.handler.Serve(s.ctx, secured, p)
		fallthrough
	case KindProbe:
		secured.Close()
		return
	}
	select {
	case s.raft <- idleServer(secured, s.c.Timeout):
	case <-s.ctx.Done():
		secured.Close()
	}
}

// connectOnce dials a node and shakes hands, with or without TLS.  It resolves names anew each time.
// The target is the id of the expected node; empty means any node.  If the other node refused, its
// reply comes with the error.
func (s *Port) connectOnce(ctx context.Context, kind ConnKind, address, target string,
	secured bool) (conn net.Conn, reply *Reply, err error) {
	service := s.c.PeerService
	if target == "" || kind == KindProbe {
		service = "" // The caller wants to know who is at this very address.
	}
	meant := func(a attempt) string { return cmp.Or(target, a.hint.node) }
	shakeHands := func(ctx context.Context, a attempt) (net.Conn, *Reply, error) {
		return s.shakeHands(ctx, a.conn, kind, address, meant(a), secured)
	}
	accept := func(a attempt) error {
		isMeant := a.err == nil || (a.reply != nil && a.reply.ID == meant(a))
		needsPlain := s.c.TLS.Optional && errors.Is(a.err, errPlainNode) && a.route != byService
		isFinal := isMeant || needsPlain
		if isFinal || a.route == byName {
			conn, reply, err = a.conn, a.reply, a.err
		}
		if a.err == nil && a.route != byService {
			s.dialer.hints.noteOutbound(address, a.reply, a.reached)
		}
		if isFinal {
			return nil
		}
		// A timeout does not disprove an address that has worked, since the node may only be slow.
		isGuess := a.route == byHint && !a.hint.verified
		if isGuess || ctx.Err() == nil {
			s.dialer.hints.forget(address, a.reached)
		}
		return a.err
	}
	dialErr := s.dialer.Connect(ctx, address, service, greeter{shakeHands, accept})
	if dialErr != nil && err == nil {
		err = fmt.Errorf("cluster: dial node: %w", dialErr)
	}
	return conn, reply, err
}

// shakeHands does the handshake on a connection that this node dialed, and closes it if that fails.
// The certificate must be valid for address, by whichever route the connection was made, or for a name
// that [Port.Resolve] has resolved to it.
func (s *Port) shakeHands(ctx context.Context, raw net.Conn, kind ConnKind, address, target string,
	secured bool) (net.Conn, *Reply, error) {
	tracked, ok := s.track(raw)
	if !ok {
		return nil, nil, fmt.Errorf("cluster: dial %s: %w", address, net.ErrClosed)
	}
	var conn net.Conn = tracked
	stop := context.AfterFunc(ctx, func() { raw.Close() })
	defer stop()
	if secured {
		host, _, _ := net.SplitHostPort(address)
		conn = tls.Client(conn, s.c.TLS.client(host, s.resolved.hostsAt(address)...))
	}
	reply, err := s.greet(conn, kind, target)
	if err != nil && reply != nil {
		s.handler.Refused(kind, reply, err)
	}
	if err == nil && kind != KindProbe {
		s.identify(tracked, reply.ID, reply.History)
		if status, why := s.handler.Verify(address, reply); status != StatusOK {
			reply, err = nil, fmt.Errorf("not the node that it says: %s", why)
		}
	}
	if err != nil {
		conn.Close()
		if cause := context.Cause(ctx); cause != nil {
			err = cause
		} else {
			err = explainDial(err)
		}
		return nil, reply, fmt.Errorf("cluster: dial %s: %w", address, err)
	}
	if !stop() {
		conn.Close()
		return nil, nil, fmt.Errorf("cluster: dial %s: %w", address, context.Cause(ctx))
	}
	s.admitted(conn, reply.ID)
	return conn, reply, nil
}

// Accept implements net.Listener for raft.
func (s *Port) Accept() (net.Conn, error) {
	select {
	case c := <-s.raft:
		return c, nil
	case <-s.ctx.Done():
		return nil, net.ErrClosed
	}
}

// Dial implements raft.StreamLayer.  The address is from package raftext, "id@host:port".
func (s *Port) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(s.ctx, timeout)
	defer cancel()
	id, host, ok := strings.Cut(string(address), "@")
	if !ok {
		id, host = "", string(address)
	}
	conn, reply, err := s.Connect(ctx, KindRaft, host, id)
	switch {
	case err == nil:
		return idleClient(conn, snapshotIdle*timeout), nil
	case reply == nil:
		return nil, &raftext.UnreachableError{Err: err}
	}
	return nil, err
}

// snapshotIdle is the idle timeout for sending a snapshot, in request timeouts.  Raft allows one
// timeout for each 256 KiB of the whole snapshot, which is 20 minutes for 100 MiB.  This is its
// allowance for the 4 MiB that may still be in the socket after the last write.
const snapshotIdle = 16

// Addr implements net.Listener with the advertised name, which need not be resolvable yet.
func (s *Port) Addr() net.Addr { return nodeAddr(s.Advertise) }

type nodeAddr string

func (a nodeAddr) Network() string { return "tcp" }
func (a nodeAddr) String() string  { return string(a) }

// Close implements net.Listener.  It ends all connections, of both kinds and directions.
func (s *Port) Close() error {
	s.cancel()
	err := s.listener.Close()
	s.mu.Lock()
	s.closed = true
	conns := make([]net.Conn, 0, len(s.conns))
	for c := range s.conns {
		conns = append(conns, c)
	}
	s.mu.Unlock()
	for _, c := range conns {
		c.Close()
	}
	if errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}

// Wait returns when all goroutines of the port have ended.  The port must be closed.
func (s *Port) Wait() { s.wg.Wait() }

// Connect dials a node and shakes hands.  It uses TLS if this node has certificates.
//
// With [TLS].Optional it tries again without TLS if the other node says that it has none.  It never
// does so because one of the two refused the other's certificate.
func (s *Port) Connect(ctx context.Context, kind ConnKind,
	address, target string) (net.Conn, *Reply, error) {
	conn, reply, err := s.connectOnce(ctx, kind, address, target, s.c.TLS.Enabled())
	if s.c.TLS.Optional && errors.Is(err, errPlainNode) {
		conn, reply, err = s.connectOnce(ctx, kind, address, target, false)
	}
	if _, insecure := errors.AsType[*InsecureError](err); insecure {
		s.warn(err.Error(), "cluster: cannot talk to a node", "err", err)
	}
	return conn, reply, err
}

// logRefused reports a connection that was not admitted.
func (s *Port) logRefused(from net.Addr, err error) {
	if _, insecure := errors.AsType[*InsecureError](err); !insecure {
		s.c.Logger.Debug("cluster: connection refused", "from", from, "err", err)
		return
	}
	host, _, _ := net.SplitHostPort(from.String())
	s.warn(host+err.Error(), "cluster: connection refused", "from", from, "err", err)
}

// admitted counts a connection without TLS until it is closed.  If this node has certificates, the
// log names the other node.
func (s *Port) admitted(conn net.Conn, node string) {
	if _, secured := conn.(*tls.Conn); secured {
		return
	}
	s.mu.Lock()
	if _, open := s.conns[conn]; open {
		s.conns[conn] = true
	}
	s.mu.Unlock()
	if s.c.TLS.Enabled() {
		s.warn(node, "cluster: a node talks without TLS", "peer", node, "address", conn.RemoteAddr())
	}
}

// Conns returns the open connections with other nodes.  True marks those admitted without TLS.
func (s *Port) Conns() map[net.Conn]bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.conns)
}

// warn logs a warning unless one with the same key was logged within a minute: nodes dial each
// other many times a second.
func (s *Port) warn(key, message string, attrs ...any) {
	if s.Warned.Due(key) {
		s.c.Logger.Warn(message, attrs...)
	}
}
