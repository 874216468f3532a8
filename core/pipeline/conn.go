// Package pipeline pipelines encoded requests to one object: it sends many without waiting, and the
// server answers them in the order in which they were sent.
//
// It is for programs that impose one order on the calls of many clients.  Others use [core.Proxy].
//
// It is a part of the product, and its API may change in any release.
package pipeline

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/internal/bufpool"
	"github.com/pyro-cluster/pyro-cluster/core/internal/dial"
	"github.com/pyro-cluster/pyro-cluster/core/internal/relay"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/callmeta"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/once"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/servedcall"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/tcpdial"
)

// annotationForwarded marks the CONNECT of a node that forwards calls.  The receiver does not
// forward again, which prevents loops.
const annotationForwarded = servedcall.ForwardedAnnotation

// annotationServiceTime is the first annotation of a reply that the server has held back.  In the answer
// to a handshake it announces such replies.
const annotationServiceTime = "PCST"

// defaultKeepaliveTimeout is the default timeout for a server that accepts none of the data sent to it.
const defaultKeepaliveTimeout = time.Minute

// Conn is a connection to an object.  One goroutine may send while another one receives.
type Conn struct {
	wire   *wire.Conn
	object string
	meta   core.Metadata
	secure bool // the connection uses TLS

	stableIDs    bool // the server takes call ids
	holdsReplies bool

	socket     syscall.RawConn // nil unless the connection is TCP
	unanswered atomic.Int64    // requests sent whose replies have not been read

	drainNotice atomic.Pointer[time.Time] // when the latest notice arrived; nil if there was none
}

// Dial connects to an object that speaks the protocol of Pyro5.  Of opts it uses Dial, TLS,
// TLSSource, TLSCommonName, Handshake, ServerToken, MaxMessageBytes and SilenceTimeout.
//
// When the connection ends, even because this process dies, the kernel discards any unsent data.
func Dial(ctx context.Context, uri python.URI, opts core.ProxyOptions) (*Conn, error) {
	network, address := uri.Address()
	dialer := opts.Dial
	if dialer == nil {
		dialer = new(tcpdial.Rotation).Host
	}
	nc, err := dialer(ctx, network, address)
	if err != nil {
		return nil, fmt.Errorf("pipeline: connect: %w", err)
	}
	var socket syscall.RawConn
	if tcp, ok := nc.(*net.TCPConn); ok {
		socket, _ = tcp.SyscallConn() // if this fails, pipelined replies are only slower
		if err := tcp.SetLinger(0); err != nil {
			nc.Close()
			return nil, fmt.Errorf("pipeline: connect to %s: %w", address, err)
		}
	}
	wire.SetKeepaliveTimeout(nc, cmp.Or(opts.SilenceTimeout, defaultKeepaliveTimeout))
	config := opts.TLS
	if opts.TLSSource != nil {
		config = opts.TLSSource()
	}
	if config != nil {
		if nc, err = dial.TLS(ctx, nc, address, dial.ModernTLS(config), opts.TLSCommonName); err != nil {
			return nil, fmt.Errorf("pipeline: connect to %s: %w", address, err)
		}
	}
	limit := opts.MaxMessageBytes
	if limit <= 0 {
		limit = wire.MaxSendBytes
	}
	c := &Conn{wire: wire.New(nc, limit), object: uri.Object, socket: socket}
	_, c.secure = nc.(*tls.Conn)
	var token string
	if opts.ServerToken != nil {
		token = opts.ServerToken(uri)
	}
	defer context.AfterFunc(ctx, func() { nc.Close() })()
	if err := c.handshake(opts.Handshake, token); err != nil {
		nc.Close()
		if ctx.Err() != nil {
			err = context.Cause(ctx)
		}
		return nil, fmt.Errorf("pipeline: handshake with %s: %w", address, err)
	}
	return c, nil
}

// handshake sends CONNECT and reads the answer.
func (c *Conn) handshake(data any, token string) error {
	if data == nil {
		data = "hello"
	}
	s := python.Marshal{}
	payload, err := s.AppendValue(nil, map[string]any{"handshake": data, "object": c.object})
	if err != nil {
		return err
	}
	// Servers of this project tell their contracts only to a client that sends its abilities.
	annotations := map[string][]byte{annotationForwarded: nil, wire.AnnotationAbilities: {wire.AbilityDrainNotices}}
	if token != "" {
		annotations[wire.AnnotationServerToken] = []byte(token)
	}
	out, err := wire.AppendMessage(nil, wire.Header{Type: wire.MsgConnect, Serializer: s.ID()}, annotations, payload)
	if err != nil {
		return err
	}
	if _, err := c.wire.Write(out); err != nil {
		return err
	}
	m, err := c.wire.ReadMessage()
	if err != nil {
		return err
	}
	answer, err := s.ParseValue(m.Payload)
	switch {
	case err != nil:
		return err
	case m.Type == wire.MsgConnectFail:
		return refusal(fmt.Sprint(answer))
	case m.Type != wire.MsgConnectOK:
		return wire.ErrMessageType(m.Type, "2,3")
	}
	dict, ok := answer.(map[string]any)
	if !ok {
		return errors.New("the answer is no dict")
	}
	if contracts, ok := m.Annotation(wire.AnnotationContracts); ok {
		c.meta.Contracts = expose.ParseContracts(contracts)
	}
	c.stableIDs = m.HasAnnotation(callmeta.IDAnnotation)
	c.holdsReplies = m.HasAnnotation(annotationServiceTime)
	c.meta.Methods, c.meta.Oneway, c.meta.Attrs, err = dial.ParseMetadata(dict["meta"])
	return err
}

// refusal is the reason for which a server has refused the handshake.
type refusal string

func (r refusal) Error() string { return "the server refuses: " + string(r) }

// RefusalCode marks the error as the server's own answer.
func (r refusal) RefusalCode() errcode.Code { return errcode.OfReason(string(r)) }

// Metadata returns what the object offers.
func (c *Conn) Metadata() core.Metadata { return c.meta }

// HoldsReplies reports whether the server may hold a reply back while it runs the requests behind it.
// It does so only if the handshake has asked for that.  See [Reply.ServiceTime].
func (c *Conn) HoldsReplies() bool { return c.holdsReplies }

// Send sends requests, without their idempotency keys: the sender deduplicates.  After an error the
// server may have received some of them, and the connection is unusable.
func (c *Conn) Send(requests ...*Request) error {
	c.unanswered.Add(int64(len(requests)))
	out := c.wire.Out[:0]
	for _, r := range requests {
		var err error
		if out, err = c.appendRequest(out, r); err != nil {
			return fmt.Errorf("pipeline: send %s: %w", r.Method(), err)
		}
		// A server that selects on several sockets does not notice a second request in the same TLS
		// record.  One that holds replies does, and holds them only for requests that it has read.
		needsOwnRecord := c.secure && !c.holdsReplies
		if needsOwnRecord || len(out) >= wire.FlushBytes {
			if _, err := c.wire.Write(out); err != nil {
				return fmt.Errorf("pipeline: send: %w", err)
			}
			out = out[:0]
		}
	}
	if len(out) > 0 {
		if _, err := c.wire.Write(out); err != nil {
			return fmt.Errorf("pipeline: send: %w", err)
		}
	}
	// This must follow the writes: a large buffer goes to a pool, where another connection may
	// overwrite it.
	c.wire.Out = bufpool.KeepLarge(out)
	return nil
}

// appendRequest appends a request to out, which is still to be written.  A large argument is not
// copied: it is written at once, after all that comes before it.
func (c *Conn) appendRequest(out []byte, r *Request) ([]byte, error) {
	object := cmp.Or(r.object, c.object)
	if r.argument == nil {
		request := *r.relay
		request.Annotations = relay.EndToEnd(request.Annotations)
		if c.stableIDs {
			id, _ := r.Annotation(callmeta.IDAnnotation)
			key, _ := r.Annotation(once.Annotation)
			request.Annotations = relay.AppendStableID(request.Annotations, relay.StableID(id, key))
		}
		return request.Append(out, object)
	}
	out, err := r.appendHead(out, object)
	if err != nil {
		return nil, err
	}
	if len(r.argumentBytes()) < wire.FlushBytes {
		return append(append(out, r.argumentBytes()...), afterArgument...), nil
	}
	for _, part := range [][]byte{out, r.argumentBytes()} {
		if _, err := c.wire.Write(part); err != nil {
			return nil, err
		}
	}
	return append(out[:0], afterArgument...), nil
}

// Wait waits until the server has begun a reply, or the connection has ended.
func (c *Conn) Wait() error {
	if err := c.skipDrainNotices(); err != nil {
		return fmt.Errorf("pipeline: receive: %w", err)
	}
	return nil
}

// Receive waits for the reply to the oldest unanswered request.
func (c *Conn) Receive() (*Reply, error) {
	message, serviceTime, err := c.readReply()
	if err != nil {
		return nil, fmt.Errorf("pipeline: receive: %w", err)
	}
	c.received()
	reply, err := ParseReply(message)
	if err == nil {
		reply.ServiceTime = serviceTime
	}
	return reply, err
}

// ReceiveUpTo is like Receive, with a limit in place of MaxMessageBytes.  It discards a larger reply
// to r, and returns one that raises a PyroError.  The connection stays usable.
func (c *Conn) ReceiveUpTo(limit int, r *Request) (*Reply, error) {
	defer func(usual int) { c.wire.Limit = usual }(c.wire.Limit)
	c.wire.Limit = limit
	reply, err := c.Receive()
	unread, ok := errors.AsType[*wire.UnreadError](err)
	if !ok || !wire.IsTooLarge(err) {
		return reply, err
	}
	if err := c.wire.Discard(unread.Left); err != nil {
		return nil, fmt.Errorf("pipeline: receive: %w", err)
	}
	c.received()
	// A MessageTooLargeError is a CommunicationError, which clients would retry.
	return r.RaisedReply(python.PyroError.New("%s has run, but its result is too large: the node's --max-message-size allows it %d bytes", r.Method(), limit))
}

func (c *Conn) received() {
	// Stock servers leave Nagle's algorithm on, so the next reply waits until this one is
	// acknowledged.  A delayed ACK would take 40 ms.
	if c.unanswered.Add(-1) > 0 && !c.holdsReplies && c.socket != nil && c.wire.In.Buffered() == 0 {
		acknowledge(c.socket)
	}
}

// readReply returns the next reply, uncompressed, in memory of its own.  A held reply is never large.
func (c *Conn) readReply() (message []byte, serviceTime time.Duration, err error) {
	if err := c.skipDrainNotices(); err != nil {
		return nil, 0, err
	}
	head, err := c.wire.In.Peek(wire.HeaderBytes)
	if err != nil {
		return nil, 0, err
	}
	h, err := wire.ParseHeader(head, c.wire.Limit)
	if err == nil && h.Type == wire.MsgResult && h.Flags&wire.FlagCompressed == 0 && h.BodyLen() >= wire.LargeBytes {
		message := make([]byte, wire.HeaderBytes+h.BodyLen()) // spares a copy
		_, err := io.ReadFull(c.wire.In, message)
		return message, 0, err
	}
	m, err := c.wire.ReadMessage()
	if err != nil {
		return nil, 0, err
	}
	if m.Type != wire.MsgResult {
		return nil, 0, wire.ErrMessageType(m.Type, "5")
	}
	if c.holdsReplies {
		serviceTime, m.Annotations = cutServiceTime(m.Annotations)
	}
	message, err = new(relay.Request).AppendReply(nil, m, true)
	c.wire.Body = bufpool.KeepLarge(c.wire.Body) // otherwise each connection would retain its largest reply
	return message, serviceTime, err
}

// cutServiceTime returns [Reply.ServiceTime], and the other annotations.
func cutServiceTime(annotations []byte) (time.Duration, []byte) {
	if len(annotations) == 0 {
		return 0, annotations
	}
	id, data, rest, err := wire.NextAnnotation(annotations)
	if err != nil || string(id) != annotationServiceTime || len(data) != 4 {
		return 0, annotations
	}
	microseconds := max(binary.BigEndian.Uint32(data), 1)
	return time.Duration(microseconds) * time.Microsecond, rest
}

// Close ends the connection at once.  The server may still run requests that it has got.
func (c *Conn) Close() error { return c.wire.Socket.Close() }
