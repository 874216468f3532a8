package core

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/internal/dial"
	"github.com/pyro-cluster/pyro-cluster/core/internal/relay"
	"github.com/pyro-cluster/pyro-cluster/core/internal/replycache"
	"github.com/pyro-cluster/pyro-cluster/core/internal/traceback"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/callmeta"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/once"
)

// clientConn is one connection of a proxy, used by one call at a time.
type clientConn struct {
	*wire.Conn
	proxy      *Proxy
	endpoint   string
	object     string
	serializer python.Serializer
	members    *members
	native     bool              // the server is of this project, and reports calls that it did not run
	deadlines  bool              // the server heeds deadlines
	cancels    bool              // the server cancels abandoned calls
	stableIDs  bool              // the server takes call ids
	goServer   bool              // the server has no thread per connection, unlike a Python one
	isNode     bool              // the object is a service of the nodes, or the server forwards its calls
	mux        bool              // the server multiplexes
	packs      bool              // the server accepts packed messages
	peerLimit  int               // largest message body that the server accepts
	cache      replycache.Caller // session in the server's reply cache
	cacheSlot  replycache.Slot   // slot of the current call; unused if multiplexed
	seq        uint16
	quiet      func() bool // see wire.QuietCheck; nil if unsupported
	asker      *wire.Asker // checks for staleness as it sends; nil if unsupported
	reused     bool        // the connection has been in the idle pool
	exact      bool        // a failed write tells exactly what was written
	bounded    bool        // a deadline is set
	broken     bool        // not to be used again
	generation int64       // Proxy.generation at the time of the connect
	singleUse  bool        // not to be used after a call, see ProxyOptions.IsolateCalls
	called     bool        // a call has been sent
	acquired   time.Time   // when the current call got the connection; zero without MaxConns or in a stream
	streaming  atomic.Bool // a Stream owns the connection
	idle       idleState
	needsPing  bool   // see idleCheck
	counted    bool   // the connection counts against the quota of spares
	sweeps     int    // sweeps of the pool since it became idle
	cut        func() // expires the socket's deadline, and signals wasCut
	wasCut     chan struct{}

	drainNotice  atomic.Pointer[time.Time] // when the server last said that it shuts down, or nil
	backPressure wire.BackPressure         // unused if multiplexed

	sent, received int         // bytes of the current call
	opened         atomic.Bool // ready for calls, until Close
}

func newClientConn(p *Proxy, nc net.Conn, endpoint, object string, s python.Serializer) *clientConn {
	c := &clientConn{proxy: p, endpoint: endpoint, object: object, serializer: s, quiet: wire.QuietCheck(nc), asker: wire.NewAsker(nc),
		peerLimit: wire.MaxSendBytes, idle: newIdleState()}
	c.Conn = wire.New(nc, p.opts.MaxMessageBytes)
	_, isTLS := nc.(*tls.Conn) // may have sent a part of a record
	c.exact = !isTLS
	c.backPressure = wire.BackPressure{Socket: dial.BeneathTLS(nc), Timeout: p.opts.SilenceTimeout}
	c.wasCut = make(chan struct{}, 1)
	c.cut = func() {
		nc.SetDeadline(wire.LongAgo)
		c.wasCut <- struct{}{}
	}
	return c
}

// Close closes the socket.
func (c *clientConn) Close() error {
	if c.opened.CompareAndSwap(true, false) {
		c.proxy.observeConn(ConnClosed)
	}
	if secure, ok := c.Socket.(*tls.Conn); ok {
		// TLS would wait 5 s to send close_notify through a full socket, while a call's timeout is over.
		late := time.AfterFunc(closeNotifyTimeout, func() { secure.NetConn().Close() })
		defer late.Stop()
	}
	return c.Socket.Close()
}

const closeNotifyTimeout = 20 * time.Millisecond

// isGood reports whether an idle connection may be reused.  With an asker, the check is left to the
// next send.
func (c *clientConn) isGood() bool {
	c.reused = true
	return c.In.Buffered() == 0 && (c.asker != nil || c.isQuiet())
}

// isQuiet reports whether nothing has arrived since the last reply, not even EOF.
func (c *clientConn) isQuiet() bool { return c.In.Buffered() == 0 && (c.quiet == nil || c.quiet()) }

// handshake sends CONNECT and reads the answer.  After an error, no method has run.
func (c *clientConn) handshake(ctx context.Context, data any, validate func(any) error) error {
	request := map[string]any{"handshake": data, "object": c.object}
	a := *callMetaFrom(ctx)
	for id, data := range c.proxy.opts.ConnectAnnotations {
		a.annotate(id, data)
	}
	abilities := byte(wire.AbilityDrainNotices)
	switch alone, _ := ctx.Value(aloneKey{}).(bool); {
	case !c.offersMux():
	case alone:
		// Only a muxConn reads packed replies and keepalives.  The offer to multiplex stays, because
		// the answer tells the proxy whether later calls can share a connection.
		abilities |= wire.AbilityMux
	default:
		abilities |= wire.AbilitiesOf(c.Limit, c.proxy.opts.Compress)[0]
	}
	a.annotate(wire.AnnotationAbilities, []byte{abilities})
	if v := c.proxy.visitor; v != nil {
		a.annotate(annotationForwarded, []byte(v.conn.peer.String()))
	}
	a.annotate(wire.AnnotationReplyCache, replyRetention)
	if c.proxy.opts.IsolateCalls {
		a.annotate(wire.AnnotationNoSession, nil)
	}
	if err := c.encode(wire.Header{Type: wire.MsgConnect, Seq: c.seq}, &a, time.Time{}, func(dst []byte) ([]byte, error) {
		return c.serializer.AppendValue(dst, request)
	}); err != nil {
		return &LocalError{Err: fmt.Errorf("core: handshake: %w", err)}
	}
	size := len(c.Out)
	m, err := c.exchange(ctx, true)
	if err == nil {
		err = c.connected(m, validate)
	}
	if err == nil {
		return nil
	}
	if e, ok := errors.AsType[*TransportError](err); ok {
		err = e.Err
		if size > maxConnectBytes && ctx.Err() == nil && err != context.DeadlineExceeded {
			// If the server closes while the request is still being sent, its refusal is lost.  So
			// the error names the likely reason.
			err = fmt.Errorf("the handshake has %d bytes with its credentials, and a server in Go takes %d: %w", size, maxConnectBytes, err)
		}
	}
	if isNodeService := strings.HasPrefix(c.object, "Pyro."); !isNodeService {
		err = dial.ExplainMissingCertificate(err)
	}
	return &TransportError{Endpoint: c.endpoint, Op: opHandshake, Err: err}
}

// offersMux reports whether the handshake offers multiplexing.
func (c *clientConn) offersMux() bool {
	return c.serializer.ID() == msgpackID && !c.proxy.opts.Plain && c.Pyro4 == nil
}

// connected processes the answer to CONNECT.
func (c *clientConn) connected(m wire.Message, validate func(any) error) error {
	if m.Type != wire.MsgConnectOK && m.Type != wire.MsgConnectFail {
		return wire.ErrMessageType(m.Type, "2,3")
	}
	s, ok := c.serializer, true
	if m.Serializer != s.ID() { // a refusal may come in marshal
		s, ok = python.SerializerByID(m.Serializer)
	}
	if !ok {
		return wire.Errorf("invalid serializer in response: %d", m.Serializer)
	}
	v, err := s.ParseValue(m.Payload)
	if err != nil {
		return err
	}
	if m.Type == wire.MsgConnectFail {
		code, _ := m.Annotation(wire.AnnotationErrorCode)
		return &dial.RefusedError{Endpoint: c.endpoint, Reason: fmt.Sprint(v), Code: errcode.Code(code)}
	}
	reply, ok := v.(map[string]any)
	if !ok {
		return wire.Errorf("answer to CONNECT is %s, want dict", python.TypeName(v))
	}
	if c.members, err = newMembers(reply["meta"], c.object); err != nil {
		return err
	}
	var contracts []byte
	contracts, c.native = m.Annotation(wire.AnnotationContracts)
	if c.native {
		c.members.declare(expose.ParseContracts(contracts))
		c.members.supportsPushback = m.HasAnnotation(wire.AnnotationPushback)
		c.readCacheSession(m)
	}
	c.singleUse = c.proxy.opts.IsolateCalls && !m.HasAnnotation(wire.AnnotationNoSession)
	c.mux, c.peerLimit = c.offersMux() && m.HasAbility(wire.AbilityMux), m.MaxBytes()
	c.stableIDs = m.HasAnnotation(callmeta.IDAnnotation)
	c.goServer = m.HasAnnotation(wire.AnnotationMaxBytes)
	isReplicated := c.goServer && c.members.methods.named("pc_set_state") != nil
	c.members.isPythonPackage = isReplicated || (!c.goServer && m.HasAnnotation(wire.AnnotationNoSession))
	c.isNode = strings.HasPrefix(c.object, "Pyro.") || m.HasAnnotation(annotationForwarded)
	c.deadlines = c.goServer || m.HasAnnotation(wire.AnnotationDeadline)
	c.cancels = m.HasAnnotation(wire.AnnotationCancel)
	if v := c.proxy.visitor; v != nil {
		v.answersPing = c.goServer
		v.cancels.Store(c.cancels)
	}
	c.packs = c.mux && m.HasAbility(wire.AbilityPacked) && wire.AbilitiesOf(c.Limit, c.proxy.opts.Compress)[0]&wire.AbilityPacked != 0
	if c.members.isEmpty() {
		return c.errNothingExposed()
	}
	if validate != nil {
		return validate(reply["handshake"])
	}
	return nil
}

func (c *clientConn) errNothingExposed() error {
	return &wire.Error{Class: python.PyroError, Text: fmt.Sprintf(
		"remote object '%s' doesn't expose any methods or attributes. Did you forget setting @expose on them?", c.proxy.uri)}
}

const pingPayload = "ping"

// ping sends PING and waits for its echo.
func (c *clientConn) ping(ctx context.Context) error {
	_, err := c.pingWith(ctx, &noCallMeta)
	return err
}

// pingWith is ping with annotations.  It returns the answer.
func (c *clientConn) pingWith(ctx context.Context, meta *callMeta) (wire.Message, error) {
	h := wire.Header{Type: wire.MsgPing, Serializer: wire.PingSerializer, Seq: c.seq}
	err := c.encode(h, meta, time.Time{}, func(dst []byte) ([]byte, error) { return append(dst, pingPayload...), nil })
	if err != nil {
		return wire.Message{}, err
	}
	return c.exchangePing(ctx)
}

// exchangePing writes c.Out, and reads the answer to the latest PING.
func (c *clientConn) exchangePing(ctx context.Context) (wire.Message, error) {
	m, err := c.exchange(ctx, true)
	if err == nil && (m.Type != wire.MsgPing || m.Seq != c.seq) {
		err = c.badReply(wire.Errorf("answer to PING has type %d and number %d, want %d and %d", m.Type, m.Seq, wire.MsgPing, c.seq))
	}
	return m, err
}

// flags returns the message flags of a call, and its method if it calls one.  It fails if the
// object has no such member, which Pyro5's proxy also checks before it sends.
func (c *clientConn) flags(v *Invocation) (uint16, *remoteMethod, error) {
	if v.kind == isMethod {
		if m := c.members.methods.find(v.method); m != nil {
			flags := v.flags
			if m.oneway && !c.proxy.opts.AwaitOneway {
				flags |= wire.FlagOneway
			}
			return flags, m, c.checkCacheRoom(m, flags)
		}
	}
	if err := c.members.check(v, &c.proxy.uri); err != nil {
		return 0, nil, &LocalError{Err: err}
	}
	return v.flags, nil, nil
}

// roundTrip implements conn.
func (c *clientConn) roundTrip(ctx context.Context, v *Invocation) error {
	if c.broken {
		return c.fault(opSend, false, ErrClosed)
	}
	flags, method, err := c.flags(v)
	if err != nil {
		if c.isStale() || c.isOutdated(ctx, v) { // a new connection may have the method
			return c.fault(opSend, false, errStale)
		}
		if c.lacksCacheSession(method, flags) {
			c.broken = true // The next connection may get one.
		}
		return err
	}
	c.cacheSlot.Call = 0
	if method != nil && method.cached && flags&wire.FlagOneway == 0 {
		c.cache.Next(&c.cacheSlot)
	}
	return c.invoke(ctx, v, flags)
}

// wouldPassKeyOn reports whether the server is a Python one whose method takes no idempotency key.
// Such a server would only forward the key to its nested calls.
func (c *clientConn) wouldPassKeyOn(method string) bool {
	// The name server is exempt: it makes no nested calls, and at commit e8fa523 its handshake
	// looked like that of a Python server.
	return !c.goServer && c.object != "Pyro.NameServer" && c.members.Contracts[method].Repeat() != expose.Numbered
}

// invoke makes a call whose method is known to exist.
func (c *clientConn) invoke(ctx context.Context, v *Invocation, flags uint16) error {
	s, o := c.serializer, callMetaFrom(ctx)
	blob, err := v.blob()
	if blob != nil {
		flags |= wire.FlagKeepSerialized
		s, o, err = c.blobFormat(v, blob, o)
	}
	if err != nil {
		return err
	}
	if len(o.Annotations) > 0 && c.wouldPassKeyOn(v.method) {
		o = new(*o)
		if key, ok := wire.FindAnnotation(o.Annotations, once.Annotation); ok {
			o.StableID = relay.StableID(nil, key)
		}
		o.Annotations = relay.EndToEnd(o.Annotations)
	}
	if o.WantsPushback {
		o = c.askForPushback(o, flags)
	}
	if c.cacheSlot.Call != 0 {
		o = o.with(wire.AnnotationCallID, binary.BigEndian.AppendUint64(nil, c.cacheSlot.Call))
	}
	c.seq++
	h := wire.Header{Type: wire.MsgInvoke, Serializer: s.ID(), Flags: flags, Seq: c.seq}
	var deadline time.Time
	if c.deadlines && !c.streaming.Load() && flags&wire.FlagOneway == 0 {
		deadline, _ = ctx.Deadline()
	}
	err = c.encode(h, o, deadline, func(dst []byte) ([]byte, error) {
		object := cmp.Or(v.object, c.object)
		switch {
		case blob != nil:
			return blob.appendRequest(dst, s, object, v.method)
		case v.named:
			return v.appendPayload(dst, python.WithReplacer(s, c.proxy.daemon(ctx).replacer()), object)
		}
		return v.appendPayload(dst, s, object)
	})
	if err != nil {
		return v.unsent(err)
	}
	c.sent, c.received, c.called = 0, 0, true
	m, err := c.exchangeCall(ctx, flags, v.kind == ofDaemon)
	v.sent, v.received = v.sent+c.sent, v.received+c.received
	switch {
	case err != nil:
		return err
	case flags&wire.FlagOneway != 0:
		v.setValue(nil)
		return nil
	}
	if err := c.checkReply(m, s); err != nil {
		return err
	}
	if o.Reply != nil {
		*o.Reply = m.AnnotationMap()
	}
	return c.result(m, s, v)
}

// checkReply compares a reply with its request, as Pyro5's client does.
func (c *clientConn) checkReply(m wire.Message, s python.Serializer) error {
	switch {
	case m.Type != wire.MsgResult:
		return c.badReply(wire.ErrMessageType(m.Type, "5"))
	case m.Seq != c.seq:
		return c.badReply(wire.Errorf("invoke: reply sequence out of sync, got %d expected %d", m.Seq, c.seq))
	case m.Serializer != s.ID():
		return unreadable(&wire.Error{Class: python.SerializeError, Text: fmt.Sprintf("invalid serializer in response: %d", m.Serializer)})
	}
	return nil
}

// encode builds a message in c.Out.  After an error nothing is sent, and the connection remains
// usable.
func (c *clientConn) encode(h wire.Header, o *callMeta, deadline time.Time, payload func(dst []byte) ([]byte, error)) error {
	if h.Serializer == 0 {
		h.Serializer = c.serializer.ID()
	}
	if o.HasCorrelationID {
		h.Flags |= wire.FlagCorrelationID
		h.CorrelationID = o.CorrelationID
	}
	if o.Err != nil {
		return o.Err
	}
	out := append(append(c.Out[:0], emptyHeader[:]...), o.Annotations...)
	out = c.appendStableID(out, o.StableID)
	if !deadline.IsZero() {
		// The time is rounded up, so that the caller's deadline expires before the server's.
		out = wire.AppendDeadline(out, time.Until(deadline).Milliseconds()+1)
	}
	h.AnnotationsLen = uint32(len(out) - wire.HeaderBytes)
	out, err := payload(out)
	if err != nil {
		return err
	}
	c.Out = out
	if err := wire.FinishMessage(out, &h); err != nil {
		return err
	}
	return c.finish()
}

// finish checks the size of the message in c.Out, compresses it and translates it for Pyro4, as
// needed.
func (c *clientConn) finish() (err error) {
	if err := c.checkSize(len(c.Out)); err != nil {
		return err
	}
	if c.proxy.opts.Compress {
		c.Out = wire.CompressMessage(c.Out, 0)
	}
	if c.Pyro4 != nil {
		c.Out, err = c.Pyro4.Translate(c.Out, 0)
	}
	return err
}

// exchange writes c.Out and reads the reply, if one is expected.  It returns early when ctx ends.
func (c *clientConn) exchange(ctx context.Context, expectReply bool) (wire.Message, error) {
	if ctx.Err() != nil {
		return wire.Message{}, c.fault(opSend, false, contextError(ctx))
	}
	if err := c.bound(ctx); err != nil {
		c.broken = true
		return wire.Message{}, c.fault(opSend, false, err)
	}
	if ctx.Done() != nil {
		stop := context.AfterFunc(ctx, c.cut)
		defer func() {
			if !stop() {
				<-c.wasCut // Otherwise c.cut could also expire the deadline of closeAfterOneway.
				// If the reply was complete, it may have opened a stream that needs the connection.
				// The next exchange resets the deadline.
				c.bounded = true
			}
		}()
	}
	mayFillWindow := !expectReply || c.idle.hasUnconfirmed() || len(c.Out) >= wire.LargeBytes
	if mayFillWindow && c.opened.Load() {
		c.backPressure.Expect()
	}
	n, err := c.send(expectReply)
	c.sent += n
	if err != nil {
		c.broken = true
		return wire.Message{}, c.fault(opSend, n > 0 || !c.exact, c.cause(ctx, err))
	}
	if !expectReply {
		return wire.Message{}, nil
	}
	m, err := c.ReadMessage()
	for err == nil && m.IsDrainNotice() {
		c.noteDrain()
		m, err = c.ReadMessage()
	}
	switch {
	case err == nil:
	case m.Size > 0 && c.Pyro4 == nil: // the stream is still in sync; with Pyro4 the error may be a bad signature
		return wire.Message{}, unreadable(err)
	default:
		c.broken = true
		if errors.Is(err, python.MessageTooLargeError) {
			return wire.Message{}, unreadable(err)
		}
		return wire.Message{}, c.fault(opRead, true, c.cause(ctx, err))
	}
	c.received += m.Size
	c.idle.sawReply()
	return m, nil
}

// answersPing reports whether an idle connection answers PING in time.  If the answer may still
// come, the connection is left intact for answersLate.
func (c *clientConn) answersPing(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, c.idle.pingTimeout())
	defer cancel()
	c.seq++
	err := c.ping(ctx)
	if e, ok := errors.AsType[*TransportError](err); ok && e.Op == opRead && errors.Is(e, context.DeadlineExceeded) {
		c.broken, c.idle.lateSince = false, wire.Now()
	}
	return err == nil
}

// answersLate reports whether the PING that timed out is answered after all, now that the server has
// responded to a new connection within connectTime.  The server may serve the two in either order, so
// a PING that has reached its machine gets that much time again.
func (c *clientConn) answersLate(ctx context.Context, connectTime time.Duration) bool {
	provesNothing := wire.Now()-c.idle.lateSince > wire.Instant(maxUncheckedIdle)
	if !c.isAcknowledged() || provesNothing {
		return false
	}
	timeout := pingTimeout
	if c.isQuiet() {
		timeout = min(timeout, connectTime)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	c.Out, c.idle.lateSince = c.Out[:0], 0
	_, err := c.exchangePing(ctx)
	return err == nil && c.isGood()
}

// isAcknowledged reports whether all that was written has reached the server's machine, as far as the
// system can tell.
func (c *clientConn) isAcknowledged() bool {
	_, unacknowledged := wire.Sending(dial.BeneathTLS(c.Socket))
	return unacknowledged <= 0
}

// errStale makes the proxy retry on another connection.
var errStale = errors.New("the server has closed the connection")

// send writes c.Out.  It may also read the start of the reply into the buffer.
func (c *clientConn) send(expectReply bool) (n int, err error) {
	switch {
	case c.asker == nil || c.In.Buffered() > 0 || len(c.Out) == 0:
	case !expectReply || len(c.Out) > wire.MaxAsk:
		if c.reused && !c.isQuiet() {
			return 0, errStale
		}
	default:
		sent, got, stale := c.asker.Ask(c.Out, c.In.Room())
		if stale && c.reused {
			return 0, errStale
		}
		c.In.Add(got)
		n = sent
	}
	if n < len(c.Out) {
		var more int
		more, err = c.Write(c.Out[n:])
		n += more
	}
	return n, err
}

// bound sets the socket's deadline to that of ctx, or clears the previous call's.
func (c *clientConn) bound(ctx context.Context) error {
	deadline, ok := ctx.Deadline()
	if !ok && !c.bounded {
		return nil
	}
	c.bounded = ok
	return c.Socket.SetDeadline(deadline)
}

func (c *clientConn) fault(op string, written bool, err error) error {
	return c.faultOf(c.cacheSlot.Call, op, written, err)
}

// faultOf is like fault, but takes the call's id in the reply cache, or 0 if it has none.
func (c *clientConn) faultOf(call uint64, op string, written bool, err error) error {
	e := &TransportError{Endpoint: c.endpoint, Op: op, Written: written, Err: err}
	e.isNoCrash = c.isNode || c.hasDrainNotice() || c.quiet == nil
	if written {
		e.CallID = CallID(c.cache.Name(call))
	}
	return e
}

// badReply marks the connection broken after a protocol violation.
func (c *clientConn) badReply(err error) error {
	c.broken = true
	return c.fault(opRead, true, err)
}

// cause finds out why the connection failed: ctx ended, the proxy was closed, or err itself.
func (c *clientConn) cause(ctx context.Context, err error) error {
	switch {
	case ctx.Err() != nil:
		return contextError(ctx)
	case errors.Is(err, os.ErrDeadlineExceeded) && c.proxy.isClosed():
		return ErrClosed // closing a borrowedConn sets its deadline
	case c.bounded && errors.Is(err, os.ErrDeadlineExceeded):
		return context.DeadlineExceeded // the connection's timer was faster than that of ctx
	case errors.Is(err, net.ErrClosed):
		return ErrClosed
	}
	return err
}

// contextError returns the error of an ended ctx, with its cause if that adds information.
func contextError(ctx context.Context) error {
	err, cause := ctx.Err(), context.Cause(ctx)
	switch {
	case errors.Is(cause, ErrClosed):
		return ErrClosed
	case errors.Is(cause, err) || cause == ErrSilent:
		return cause
	}
	return fmt.Errorf("%w: %w", err, cause)
}

// result stores the reply m as the result of v, or returns the exception in it.
func (c *clientConn) result(m wire.Message, s python.Serializer, v *Invocation) error {
	switch {
	case m.Flags&wire.FlagItemStream != 0: // flagged as an exception, too, for clients without streams
		return c.stream(m, v)
	case m.Flags&wire.FlagException != 0 && c.deadlines && m.HasAnnotation(wire.AnnotationDeadline):
		return c.badReply(context.DeadlineExceeded)
	case m.Flags&wire.FlagException != 0:
		return c.exception(m, s)
	}
	payload := m.Payload
	switch {
	case s.ID() != msgpackID: // setResult decodes other formats at once, so no copy is needed
	case c.Holds(payload):
		c.Body, v.reply = nil, c.Body // v takes over the buffer of a large reply
	default:
		v.reply = append(v.reply[:0], payload...)
		payload = v.reply
	}
	if err := v.setResult(s, payload); err != nil {
		return unreadable(err)
	}
	return nil
}

// exception returns the exception in a reply.
func (c *clientConn) exception(m wire.Message, s python.Serializer) error {
	e, err := c.exceptionIn(m, s)
	if err != nil {
		return unreadable(err)
	}
	switch {
	case c.streaming.Load() && e.Is(python.ProtocolError):
		c.singleUse = true // Only a stock server closes the connection now, and any other needs close_stream.
	case e.Is(python.CommunicationError) || e.Is(python.SecurityError):
		c.broken = true // the server is about to close the connection
	}
	return markPushback(e, m)
}

// exceptionIn returns the exception in a reply; an error if there is none.
func (c *clientConn) exceptionIn(m wire.Message, s python.Serializer) (*python.Exception, error) {
	v, err := s.ParseValue(m.Payload)
	if err != nil {
		return nil, err
	}
	e, ok := v.(*python.Exception)
	if !ok {
		return nil, wire.Errorf("exception is %s", python.TypeName(v))
	}
	_, declared := m.Annotation(wire.AnnotationNotExecuted)
	e.NotExecuted = declared || (!c.native && (traceback.IsUnknownObject(e) || traceback.IsUnreadRequest(e)))
	return e, nil
}

func errNoStreams() error {
	return wire.Errorf("result of call is an iterator, but the server is not configured to allow streaming")
}

// stream hands the connection to a Stream.
func (c *clientConn) stream(m wire.Message, v *Invocation) error {
	id, _ := m.Annotation(wire.AnnotationStream)
	switch {
	case len(id) == 0:
		return unreadable(errNoStreams())
	case c.streaming.Load():
		return c.badReply(wire.Errorf("item of a stream is an iterator")) // it would share the connection with its own stream
	}
	c.streaming.Store(true)
	c.proxy.plainStreams.Add(1)
	c.acquired = time.Time{}
	v.setValue(&Stream{c: c, id: string(id)})
	return nil
}

// The other methods of conn.

func (c *clientConn) offers() *members { return c.members }

func (c *clientConn) release(ctx context.Context, err error) (again bool) {
	again = c.reused && c.broken && isUnwritten(err) && ctx.Err() == nil
	c.proxy.release(c) // must come last: another caller may take c at once
	return again
}

func (c *clientConn) successor(context.Context) conn { return c }

func (c *clientConn) breaks(error) bool { return c.broken }

func (c *clientConn) endStream() {
	c.streaming.Store(false)
	c.proxy.plainStreams.Add(-1)
	c.proxy.release(c)
}

// checkSize returns an error if a message of n bytes, header included, exceeds the server's limit.
// The limit applies whether or not the message is compressed.
func (c *clientConn) checkSize(n int) error {
	if body := n - wire.HeaderBytes; body > c.peerLimit {
		return wire.TooLarge(int64(body), c.peerLimit)
	}
	return nil
}
