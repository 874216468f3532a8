package cluster

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/dialer"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/idle"
	"github.com/pyro-cluster/pyro-cluster/internal/listener"
	"github.com/pyro-cluster/pyro-cluster/internal/openfiles"

	"github.com/pyro-cluster/pyro-cluster/internal/socket"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/storage"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/raftext"
)

// Bounds of the port that nodes share.
const (
	maxConns         = 1024
	handshakeTimeout = 5 * time.Second
	keepAlive        = 5 * time.Second
)

// stream is the one listener of a node.  The preamble of a connection tells whether it is raft's or
// for requests.  To raft, stream is the stream layer.
type stream struct {
	opts      *Options
	listener  net.Listener
	advertise string
	// These functions judge and serve connections.  They are set before start.
	//
	// admit judges the preamble of a node that dialled.  recognize judges the process that answers
	// when this node dials.  own returns this node's preamble.  serve handles a connection for
	// requests until it ends.  refused hears of each answer that refuses this node.
	admit     func(*preamble) handshakeReply
	recognize func(process) (status handshakeStatus, why string)
	own       func(connKind) preamble
	serve     func(context.Context, net.Conn, *preamble)
	refused   func(connKind, *handshakeReply, error)
	dialer    dialer.Dialer

	ctx    context.Context // ends with the stream
	cancel context.CancelFunc
	raft   chan net.Conn
	wg     sync.WaitGroup

	warned raftext.Warnings

	mu     sync.Mutex
	conns  map[net.Conn]bool // all open *trackedConn; true means admitted without TLS
	closed bool
}

var _ raft.StreamLayer = (*stream)(nil)

// listen binds the address.  The stream accepts connections after start.
func listen(ctx context.Context, opts *Options) (*stream, error) {
	l, err := listener.TCP(ctx, opts.Listen)
	if err != nil {
		return nil, fmt.Errorf("cluster: listen for other nodes: %w", err)
	}
	l = openfiles.Kept().Listener(l, openfiles.Peer, opts.Logger)
	s := &stream{
		opts: opts, listener: l, advertise: opts.Advertise, dialer: dialer.New(opts.dial),
		raft: make(chan net.Conn), conns: map[net.Conn]bool{},
	}
	if s.advertise == "" {
		host, _, err := net.SplitHostPort(opts.Listen)
		_, port, err2 := net.SplitHostPort(l.Addr().String())
		if err = errors.Join(err, err2); err != nil {
			return nil, errors.Join(err, l.Close())
		}
		s.advertise = net.JoinHostPort(host, port)
	}
	s.ctx, s.cancel = context.WithCancel(context.WithoutCancel(ctx))
	return s, nil
}

func (s *stream) start() { s.wg.Go(s.acceptLoop) }

func (s *stream) acceptLoop() {
	for {
		conn, err := s.listener.Accept()
		if err != nil {
			if s.ctx.Err() != nil {
				return
			}
			s.opts.Logger.Warn("cluster: accept", "err", err) // out of file descriptors, mostly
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
// there are too many, or the stream has ended.
func (s *stream) track(conn net.Conn) (*trackedConn, bool) {
	if tcp, ok := conn.(*net.TCPConn); ok {
		tcp.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: keepAlive, Interval: keepAlive, Count: 3})
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || len(s.conns) >= maxConns && !s.dropStrangerLocked() || s.opts.cut() {
		conn.Close()
		return nil, false
	}
	c := &trackedConn{Conn: socket.Wrap(conn), stream: s}
	s.conns[c] = false
	return c, true
}

// dropStrangerLocked makes room for a connection: it closes one, taken at random, whose other end
// has not yet said which node it is.  A node says so within milliseconds.  So somebody who opens
// connections and says nothing loses those, and seldom one of a node.
func (s *stream) dropStrangerLocked() bool {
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
	stream *stream
	peeked []byte // bytes that peek took, and Read returns first
	// node and lineage are those of the process at the other end, once it has said so.  stream.mu
	// guards them.
	node    string
	lineage storage.History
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

// name notes which process is at the other end of a connection.
func (s *stream) name(c *trackedConn, node string, l storage.History) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c.node, c.lineage = node, l
}

// sever ends the connections with processes that say they run a node, except those whose lineage
// keep accepts.
func (s *stream) sever(node string, keep func(storage.History) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for conn := range s.conns {
		if c, ok := conn.(*trackedConn); ok && c.node == node && !keep(c.lineage) {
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

// handle answers the preamble of a connection, and hands the connection to raft or to serve.
func (s *stream) handle(conn *trackedConn) {
	p, secured, err := s.answer(conn)
	if err != nil {
		conn.Close()
		s.logRefused(conn.RemoteAddr(), err)
		return
	}
	s.admitted(secured, p.id)
	switch p.kind {
	case kindRequest:
		s.serve(s.ctx, secured, p)
		fallthrough
	case kindProbe:
		secured.Close()
		return
	}
	select {
	case s.raft <- idle.Server(secured, s.opts.timing.request):
	case <-s.ctx.Done():
		secured.Close()
	}
}

// answer does the handshake on a connection that another node dialled.
func (s *stream) answer(dialled *trackedConn) (*preamble, net.Conn, error) {
	if err := dialled.SetDeadline(time.Now().Add(handshakeTimeout)); err != nil {
		return nil, nil, err
	}
	conn, refusal, err := s.secure(dialled)
	if err != nil {
		return nil, nil, err
	}
	version, body, err := readHello(conn)
	if err != nil {
		return nil, nil, err
	}
	p := &preamble{}
	var reply handshakeReply
	switch {
	case refusal != nil:
		reply = handshakeReply{status: statusInsecure, text: refusal.Error()}
	case version != protocolVersion:
		text := fmt.Sprintf("protocol version %d, want %d", version, protocolVersion)
		reply = handshakeReply{status: statusVersion, text: text}
	case p.parse(body) != nil:
		reply = handshakeReply{status: statusRefused, text: "malformed preamble"}
	default:
		s.name(dialled, p.id, p.lineage)
		reply = s.admit(p)
	}
	if err := writeHello(conn, reply.append(nil)); err != nil {
		return nil, nil, err
	}
	if refusal != nil {
		return nil, nil, &insecureError{refusal}
	}
	if reply.status != statusOK {
		return nil, nil, fmt.Errorf("node %s: %s", p.id, reply.text)
	}
	return p, conn, conn.SetDeadline(time.Time{})
}

// connectOnce dials a node and shakes hands, with or without TLS.  It resolves names anew each
// time, if they can be resolved.  The target is the id of the node that is meant; empty means any
// node.  If the other node refused, its reply comes with the error.
func (s *stream) connectOnce(ctx context.Context, kind connKind, address, target string,
	secured bool) (net.Conn, *handshakeReply, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, nil, fmt.Errorf("cluster: dial %q: %w", address, err)
	}
	raw, err := s.dialer.Connect(ctx, address)
	if err != nil {
		return nil, nil, fmt.Errorf("cluster: dial node: %w", err)
	}
	tracked, ok := s.track(raw)
	if !ok {
		return nil, nil, fmt.Errorf("cluster: dial %s: %w", address, net.ErrClosed)
	}
	var conn net.Conn = tracked
	stop := context.AfterFunc(ctx, func() { raw.Close() })
	defer stop()
	if secured {
		conn = tls.Client(conn, s.opts.clientTLS(host))
	}
	reply, err := s.greet(conn, kind, target)
	if err != nil && reply != nil {
		s.refused(kind, reply, err)
	}
	if err == nil && kind != kindProbe {
		s.name(tracked, reply.id, reply.lineage)
		p := process{id: reply.id, address: address, lineage: reply.lineage, last: reply.last}
		if status, why := s.recognize(p); status != statusOK {
			reply, err = nil, fmt.Errorf("not the node that it says: %s", why)
		}
	}
	if err != nil {
		conn.Close()
		if cause := context.Cause(ctx); cause != nil {
			err = cause
		} else {
			s.dialer.Forget(address, raw)
			err = explainDial(err)
		}
		return nil, reply, fmt.Errorf("cluster: dial %s: %w", address, err)
	}
	if !stop() {
		conn.Close()
		return nil, nil, fmt.Errorf("cluster: dial %s: %w", address, context.Cause(ctx))
	}
	s.dialer.Remember(address, raw)
	s.admitted(conn, reply.id)
	return conn, reply, nil
}

// greet sends this node's preamble and judges the answer.
func (s *stream) greet(conn net.Conn, kind connKind, target string) (*handshakeReply, error) {
	if err := conn.SetDeadline(time.Now().Add(handshakeTimeout)); err != nil {
		return nil, err
	}
	p := s.own(kind)
	p.target = target
	if err := writeHello(conn, p.append(nil)); err != nil {
		return nil, err
	}
	version, body, err := readHello(conn)
	if err != nil {
		return nil, err
	}
	reply := &handshakeReply{}
	if version != protocolVersion {
		return nil, versionError(version)
	}
	if err := reply.parse(body); err != nil {
		return nil, err
	}
	if reply.status == statusInsecure {
		return nil, &insecureError{errors.New(reply.text)}
	}
	if err := reply.err(p.cluster); err != nil {
		return reply, err
	}
	return reply, conn.SetDeadline(time.Time{})
}

// Accept implements net.Listener for raft.
func (s *stream) Accept() (net.Conn, error) {
	select {
	case c := <-s.raft:
		return c, nil
	case <-s.ctx.Done():
		return nil, net.ErrClosed
	}
}

// Dial implements raft.StreamLayer.  The address is one of raftext.Transport, "id@host:port".
func (s *stream) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(s.ctx, timeout)
	defer cancel()
	id, host, ok := strings.Cut(string(address), "@")
	if !ok {
		id, host = "", string(address)
	}
	conn, reply, err := s.connect(ctx, kindRaft, host, id)
	switch {
	case err == nil:
		return idle.Client(conn, snapshotIdle*timeout), nil
	case reply == nil:
		return nil, &raftext.UnreachableError{Err: err}
	}
	return nil, err
}

// snapshotIdle is for how many request timeouts the sender of a snapshot waits without progress.
// Raft allows one timeout for each 256 KiB of the whole snapshot, which is 20 minutes for 100 MiB.
// This is its allowance for the 4 MiB that may still be in the socket after the last write.
const snapshotIdle = 16

// Addr implements net.Listener with the advertised name, which need not be resolvable yet.
func (s *stream) Addr() net.Addr { return nodeAddr(s.advertise) }

type nodeAddr string

func (a nodeAddr) Network() string { return "tcp" }
func (a nodeAddr) String() string  { return string(a) }

// Close implements net.Listener.  It ends all connections, of both kinds and directions.
func (s *stream) Close() error {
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

// wait returns when all goroutines of the stream have ended.  The stream must be closed.
func (s *stream) wait() { s.wg.Wait() }

// secure does the TLS handshake on a connection that another node dialled, if that node speaks TLS.
// If refusal is not nil, it is the answer to the preamble that follows.
func (s *stream) secure(conn *trackedConn) (secured net.Conn, refusal, err error) {
	first, err := conn.peek()
	if err != nil {
		return nil, nil, err
	}
	switch byTLS := first == recordHandshake; {
	case byTLS && !s.opts.secured():
		return nil, nil, refuseTLS(conn)
	case byTLS:
		tc := tls.Server(conn, s.opts.serverTLS())
		if err := tc.Handshake(); err != nil {
			return nil, nil, &insecureError{explainAlert(err)}
		}
		return tc, CheckNodeCertificate(tc.ConnectionState().PeerCertificates[0], s.opts.NodeURI), nil
	case !s.opts.mayBePlain():
		return conn, errNeedsTLS, nil
	}
	return conn, nil, nil
}

// refuseTLS answers a node that speaks TLS to this one, which has no certificates.  The answer is a
// plain one.  A node with TLSOptional learns from it that it may try without TLS.
func refuseTLS(conn net.Conn) error {
	var header [5]byte // type, version and length of the record
	if _, err := io.ReadFull(conn, header[:]); err != nil {
		return err
	}
	// Closing a connection with bytes unread would take the answer back, so the whole record is
	// read.
	if _, err := io.CopyN(io.Discard, conn, int64(binary.BigEndian.Uint16(header[3:]))); err != nil {
		return err
	}
	reply := handshakeReply{status: statusInsecure, text: errPlainNode.Error()}
	if err := writeHello(conn, reply.append(nil)); err != nil {
		return err
	}
	return &insecureError{errors.New("the other node speaks TLS, and this one has no certificates: " +
		"give --node-cert, --node-key and --node-ca")}
}

// connect dials a node and shakes hands.  It uses TLS if this node has certificates.
//
// With TLSOptional it tries again without TLS if the other node says that it has none.  It never
// does so because one of the two refused the other's certificate.
func (s *stream) connect(ctx context.Context, kind connKind,
	address, target string) (net.Conn, *handshakeReply, error) {
	conn, reply, err := s.connectOnce(ctx, kind, address, target, s.opts.secured())
	if s.opts.TLSOptional && errors.Is(err, errPlainNode) {
		conn, reply, err = s.connectOnce(ctx, kind, address, target, false)
	}
	if _, insecure := errors.AsType[*insecureError](err); insecure {
		s.warn(err.Error(), "cluster: cannot talk to a node", "err", err)
	}
	return conn, reply, err
}

// logRefused reports a connection that was not let in.
func (s *stream) logRefused(from net.Addr, err error) {
	if _, insecure := errors.AsType[*insecureError](err); !insecure {
		s.opts.Logger.Debug("cluster: connection refused", "from", from, "err", err)
		return
	}
	host, _, _ := net.SplitHostPort(from.String())
	s.warn(host+err.Error(), "cluster: connection refused", "from", from, "err", err)
}

// admitted counts a connection without TLS until it is closed.  If this node has certificates, the
// log names the other node.
func (s *stream) admitted(conn net.Conn, node string) {
	if _, secured := conn.(*tls.Conn); secured {
		return
	}
	s.mu.Lock()
	if _, open := s.conns[conn]; open {
		s.conns[conn] = true
	}
	s.mu.Unlock()
	if s.opts.secured() {
		s.warn(node, "cluster: a node talks without TLS", "peer", node, "address", conn.RemoteAddr())
	}
}

// plainConns returns the number of connections with other nodes that have no TLS.
func (s *stream) plainConns() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := 0
	for _, plain := range s.conns {
		if plain {
			n++
		}
	}
	return n
}

// warn logs a warning unless one with the same key was logged within a minute: nodes dial each
// other many times a second.
func (s *stream) warn(key, message string, attrs ...any) {
	if s.warned.Due(key) {
		s.opts.Logger.Warn(message, attrs...)
	}
}
