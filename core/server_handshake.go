package core

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/dial"
	"github.com/pyro-cluster/pyro-cluster/core/internal/handshake"
	"github.com/pyro-cluster/pyro-cluster/core/internal/traceback"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/callmeta"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/servedcall"
)

// handshake answers CONNECT; false means that the connection is to be closed.
func (c *serverConn) handshake(ctx context.Context) bool {
	if c.Socket.SetDeadline(time.Now().Add(c.daemon.opts.HandshakeTimeout)) != nil {
		return false
	}
	ctx = handshake.WithClient(ctx, c.raw)
	if err := c.handshakeTLS(ctx); errors.Is(err, dial.ErrKnock) {
		c.answerKnock()
		return false
	} else if err != nil {
		c.logRefused(ctx, "", err)
		return false
	}
	m, err := c.readConnect()
	if err != nil {
		c.refuseMessage(0, dial.MarshalID, err)
		return false
	}
	s, ok := c.serializer(m.Serializer)
	if !ok {
		switch {
		case c.Pyro4 != nil:
			c.refuseMessage(m.Seq, dial.MarshalID, dial.ErrSerializer48(m.Serializer))
		case m.Serializer == (python.XML{}).ID():
			c.refuseMessage(m.Seq, dial.MarshalID, errNoXML)
		}
		return false // like Pyro5, give no reason for other unknown serializers
	}
	ctx, cancel := context.WithTimeout(ctx, c.daemon.opts.HandshakeTimeout)
	defer cancel()
	t := c.newDispatcher()
	call := t.newCall(ctx, m, s)
	call.handshake = true
	reply, annotations, err := c.connectReply(call, m, s)
	// After a timeout, extend the socket's deadline, so that the refusal can still be written.
	if errors.Is(ctx.Err(), context.DeadlineExceeded) && c.Socket.SetDeadline(time.Now().Add(time.Second)) == nil {
		err = errors.New("not accepted within " + c.daemon.opts.HandshakeTimeout.String())
	}
	if err != nil {
		c.logRefused(call, call.info.Object, err)
		c.refuseMessage(m.Seq, m.Serializer, err)
		return false
	}
	h := call.replyHeader(m)
	h.Type = wire.MsgConnectOK
	if err := t.prepare(h, annotations, s, reply); err != nil {
		c.daemon.logPanic(call, err)
		c.refuseMessage(m.Seq, m.Serializer, err)
		return false
	}
	if _, err := c.Write(t.out); err != nil {
		return false
	}
	return c.endHandshake()
}

// logRefused reports a refused client to the log and the observer, because the client may never show
// the reason to anybody.
func (c *serverConn) logRefused(ctx context.Context, object string, err error) {
	if errors.Is(err, handshake.ErrClientLeft) {
		return
	}
	attrs := []slog.Attr{slog.Any("peer", c.peer), slog.String("object", object), slog.Any("error", err)}
	if e, ok := errors.AsType[*tls.CertificateVerificationError](err); ok && len(e.UnverifiedCertificates) > 0 {
		attrs = append(attrs, slog.String("certificate", fmt.Sprintf("%.64s", e.UnverifiedCertificates[0].Subject.CommonName)))
	}
	c.daemon.opts.Logger.LogAttrs(ctx, slog.LevelInfo, "client refused", attrs...)
	if o, ok := c.daemon.opts.Observer.(servedcall.HandshakeObserver); ok {
		o.ObserveRefusal(c.peer, err)
	}
}

var errNoXML = errors.New("serializer 'xml' is not accepted by this server")

// serializer returns the serializer with that id in the connection's protocol.
func (c *serverConn) serializer(id uint8) (python.Serializer, bool) {
	formats := c.daemon.formats
	if c.Pyro4 != nil {
		formats = c.daemon.formats4
	}
	s, ok := formats[id]
	return s, ok
}

// readConnect reads the first message under the deadline of the handshake alone.
func (c *serverConn) readConnect() (wire.Message, error) {
	c.StepTimeout = 0
	c.Limit = min(c.Limit, maxConnectBytes)
	c.detectVersion()
	m, err := c.ReadMessage()
	c.Limit = c.daemon.opts.MaxMessageBytes
	if err == nil && m.Type != wire.MsgConnect {
		err = wire.ErrMessageType(m.Type, "1")
	}
	return m, err
}

// endHandshake clears the handshake's deadline.  If that also clears the deadline of a concurrent
// Shutdown, wait sets it again.
func (c *serverConn) endHandshake() bool {
	c.StepTimeout = messageTimeout
	if c.Socket.SetDeadline(time.Time{}) != nil {
		return false
	}
	c.Trim()
	return true
}

// connectReply validates a handshake and builds the CONNECTOK. The client gets the text of an
// error, which imitates Python's wherever Pyro5 lets a Python exception through.
func (c *serverConn) connectReply(call *servedCall, m wire.Message, s python.Serializer) (reply any, a Annotations, err error) {
	defer func() {
		if r := recover(); r != nil {
			err = traceback.OfPanic(r)
			c.daemon.logPanic(call, err)
		}
	}()
	if c.daemon.draining.Load() {
		return nil, nil, errors.New(errcode.ReasonDraining)
	}
	v, err := s.ParseValue(m.Payload)
	if err != nil {
		return nil, nil, err
	}
	withMeta := c.Pyro4 == nil || c.Pyro4.Meta
	hello, objectID, err := dial.ParseRequest(v, withMeta)
	if err != nil {
		return nil, nil, err
	}
	call.info.Object, _ = objectID.(string)
	c.namedObject.Store(new(call.info.Object))
	response := any("hello")
	if validate := c.daemon.opts.ValidateHandshake; validate != nil {
		if response, err = validate(call, hello); err != nil {
			return nil, nil, err
		}
	}
	name := c.principal
	if cert := call.info.PeerCertificate(); cert != nil && name == "" {
		name = cert.Subject.CommonName
	}
	if !c.quota.Rename(name) {
		c.daemon.observeConn(ConnRefused)
		return nil, nil, errors.New(errcode.ReasonFull)
	}
	_, c.native = m.Annotation(wire.AnnotationAbilities)
	// Of this project's clients, only a multiplexing one moves its streams.  A stock one may be behind a router.
	c.streams.cannotResume = c.native && !m.HasAbility(wire.AbilityMux) && !m.HasAnnotation(annotationForwarded)
	c.caller.takesNotices = m.HasAbility(wire.AbilityDrainNotices) && c.Pyro4 == nil
	c.failsOver = m.HasAnnotation(servedcall.FailoverAnnotation)
	if !withMeta {
		c.undecided = c.visitor(m, s, hello)
		return response, call.takeReply(), nil
	}
	o := c.daemon.object(call.info.Object)
	if o == nil {
		if o, response, err = c.openForwarder(call, c.visitor(m, s, hello)); err != nil {
			return nil, nil, err
		}
	}
	a = call.takeReply()
	meta := dial.Metadata(o.meta.Methods, o.meta.Oneway, o.meta.Attrs)
	if c.Pyro4 != nil {
		meta = dial.Metadata4(o.meta.Methods, o.meta.Oneway, o.meta.Attrs)
	}
	reply = python.Dict{{Key: "handshake", Value: response}, {Key: "meta", Value: meta}}
	if !c.native {
		return reply, a, nil
	}
	if a == nil {
		a = make(Annotations, 1)
	}
	a[wire.AnnotationContracts] = o.contracts
	if c.forwarder != nil {
		a[annotationForwarded] = []byte{}
	}
	if m.HasAnnotation(wire.AnnotationNoSession) && c.forwarder == nil && !o.hasSessions() {
		a[wire.AnnotationNoSession] = []byte{}
	}
	// A pipe cannot strip call ids, so it offers them only if the server behind it accepts them.
	if c.forwarder == nil || c.forwards.shared == nil || c.forwards.shared.stableIDs {
		a[callmeta.IDAnnotation] = []byte{}
	}
	// A router gets no pushback.  It copies multiplexed calls unchanged, so they may carry its
	// client's request for pushback, which must be ignored here.
	c.supportsPushback = o.supportsPushback() && !m.HasAnnotation(annotationForwarded)
	if c.supportsPushback {
		a[wire.AnnotationPushback] = []byte{}
	}
	if c.offersCancellation() {
		a[wire.AnnotationCancel] = []byte{}
	}
	c.outcome = o.outcome
	if kept := c.openReplyCache(m, o); kept != nil {
		a[wire.AnnotationReplyCache] = kept
	}
	a[wire.AnnotationMaxBytes] = wire.AppendMaxBytes(nil, c.daemon.opts.MaxMessageBytes)
	switch {
	case c.forwarder != nil && c.forwards.shared != nil:
		a[wire.AnnotationAbilities] = wire.PackedAbilities
		if kept := &c.forwards.shared.cache; kept.Needed && m.HasAnnotation(wire.AnnotationReplyCache) {
			a[wire.AnnotationReplyCache] = kept.Routed()
		}
	case m.HasAbility(wire.AbilityMux) && m.Serializer == msgpackID && c.Pyro4 == nil && c.forwarder == nil:
		a[wire.AnnotationAbilities] = wire.AbilitiesOf(c.daemon.opts.MaxMessageBytes, c.daemon.opts.Compress)
		c.wantsMux, c.wantsKeepalive = true, m.HasAbility(wire.AbilityKeepalive)
		c.packs = m.HasAbility(wire.AbilityPacked) && a[wire.AnnotationAbilities][0]&wire.AbilityPacked != 0
		c.offeredBy, c.offered = call.info.Object, o.meta.Methods
	}
	return reply, a, nil
}

// offersCancellation reports whether the server that runs the client's calls cancels abandoned ones.
func (c *serverConn) offersCancellation() bool {
	if c.forwarder != nil {
		return c.forwards.cancels.Load()
	}
	return c.daemon.opts.CancelAbandoned
}

// refuse rejects a client.  It reads the CONNECT first, because closing a socket with unread bytes
// resets it and the client would lose the answer.
func (c *serverConn) refuse(ctx context.Context, reason string) {
	if c.Socket.SetDeadline(time.Now().Add(min(c.daemon.opts.HandshakeTimeout, time.Second))) != nil {
		return
	}
	if c.handshakeTLS(handshake.WithClient(ctx, c.raw)) != nil {
		return
	}
	m, err := c.readConnect()
	if err != nil {
		c.refuseMessage(0, dial.MarshalID, err)
		return
	}
	c.refuseMessage(m.Seq, dial.MarshalID, errors.New(reason))
}

// refuseMessage sends CONNECTFAIL with the text of reason; nothing if the client is gone.
func (c *serverConn) refuseMessage(seq uint16, serializerID uint8, reason error) {
	if wire.IsConnError(reason) {
		return
	}
	text := python.ExceptionOf(reason).Text() // like Pyro5, send the text without the class
	payload, err := dial.AppendRefusal(nil, serializerID, text)
	// AppendRefusal writes Pyro5's form, and fails for a custom format.
	needsOwnSerializer := c.Pyro4 != nil || err != nil
	if s, ok := c.serializer(serializerID); ok && needsOwnSerializer {
		payload, err = s.AppendValue(nil, text)
	}
	if err != nil {
		return
	}
	out, err := wire.AppendMessage(nil, wire.Header{Type: wire.MsgConnectFail, Serializer: serializerID, Seq: seq}, dial.RefusalAnnotations(text), payload)
	if err == nil && c.Pyro4 != nil {
		out, err = c.Pyro4.Translate(out, 0)
	}
	if err != nil {
		return
	}
	if _, err := c.Write(out); err == nil {
		wire.HangUp(c.Socket)
	}
}

// handshakeTLS does the handshake of TLS, if there is one, under the deadline that is set.
func (c *serverConn) handshakeTLS(ctx context.Context) (err error) {
	opts := &c.daemon.opts
	// The socket's deadline does not cover the wait in the handshake queue, so ctx needs one too.
	ctx, cancel := context.WithTimeout(ctx, opts.HandshakeTimeout)
	defer cancel()
	c.tls, err = dial.AcceptTLS(ctx, c.Conn, c.raw, opts.TLS, opts.TLSOptional, c.daemon.handshakes)
	return err
}

// observePlain reports a client without TLS. With TLSOptional it logs each host once, so that
// operators can find the clients that still have to migrate.
func (c *serverConn) observePlain(ctx context.Context) {
	c.daemon.observeConn(ConnPlainOpened)
	if !c.daemon.opts.TLSOptional {
		return
	}
	if host, fresh := c.daemon.plainHosts.add(c.peer); fresh {
		c.daemon.opts.Logger.LogAttrs(ctx, slog.LevelInfo, "client without TLS", slog.String("host", host))
	}
}

// maxPlainHosts limits the size of a hostSet, and so the number of hosts that are logged.
const maxPlainHosts = 1000

// hostSet has the hosts of clients without TLS.
type hostSet struct {
	mu    sync.Mutex // guards what follows
	known map[string]bool
}

// add returns the host of a client, and whether it was not known before.
func (p *hostSet) add(peer net.Addr) (host string, fresh bool) {
	host, _, err := net.SplitHostPort(peer.String())
	if err != nil {
		host = peer.String() // the address of a Unix socket has no port
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.known[host] || len(p.known) >= maxPlainHosts {
		return host, false
	}
	if p.known == nil {
		p.known = make(map[string]bool)
	}
	p.known[host] = true
	return host, true
}
