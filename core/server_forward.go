package core

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/internal/bufpool"
	"github.com/pyro-cluster/pyro-cluster/core/internal/dial"
	"github.com/pyro-cluster/pyro-cluster/core/internal/relay"
	"github.com/pyro-cluster/pyro-cluster/core/internal/replycache"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/callmeta"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
)

// A daemon can act as a reverse proxy for objects on other servers.  Each client connection gets
// its own connection to the server that has the object, so sessions and item streams work as
// without the proxy.  Requests and replies are copied.  Only the object id changes, because the
// server may know the object by another one.
//
// If both connections are multiplexed, a [relay.Pipe] joins them and copies messages without
// tracking calls.  The daemon then retries nothing: such a client retries itself, and numbers its
// own calls in the reply cache session that the server opened for the daemon.

// Forwarder forwards the calls of one client.
type Forwarder interface {
	// Forward gets the request answered by a server, using [Visitor.Connect] and [Proxy.Forward].
	// If it returns nil, the client gets the server's latest reply, even if that is an exception.
	// Otherwise the client gets the error.  The daemon reads the next request only after Forward
	// has returned.
	Forward(ctx context.Context, r *Forwarded) error
	// Close is called when the client has gone.
	Close() error
}

// Visitor is a client that wants to call an object which the daemon does not have.
type Visitor struct {
	Object string // the id that the client uses
	// ServerToken replaces that of the options of Connect, so that a server can identify the client.
	ServerToken func(server python.URI) string

	conn       *serverConn
	serializer python.Serializer
	handshake  any
	response   any // the server's answer to the handshake
	meta       Metadata
	shares     bool        // the client multiplexes
	shared     *clientConn // multiplexed connection to the server, or nil
	pipe       atomic.Pointer[relay.Pipe]
	cancels    atomic.Bool // whether the most recently connected server cancels abandoned calls

	answersPing bool
	described   bool
	observers   map[string]CallObserver // keyed by method; used only after Describe
}

// Connect returns a proxy that is connected to the server at uri with the client's serializer,
// protocol and handshake.  The other fields of opts apply as usual.  A refusal is an
// [ErrNotAdmitted], unless it is temporary.
func (v *Visitor) Connect(ctx context.Context, uri python.URI, opts ProxyOptions) (*Proxy, error) {
	opts.Plain = !v.shares || opts.Compress
	opts.Protocol = wire.ProtocolVersion
	opts.Handshake, opts.Credentials = v.handshake, nil
	opts.ServerToken = v.ServerToken
	if v.conn.Pyro4 != nil {
		opts.Protocol = wire.Version48
	}
	var response any
	opts.ValidateHandshake = func(answer any) error {
		response = answer
		return nil
	}
	p := NewProxy(uri, opts)
	p.visitor = v
	meta, err := p.Metadata(ctx)
	if err != nil {
		if refused, ok := errors.AsType[*dial.RefusedError](err); ok {
			code := refused.RefusalCode()
			refused.Final = code != errcode.ShuttingDown && code != errcode.TooManyConnections
		}
		p.Close()
		return nil, err
	}
	v.meta, v.response, v.shared = meta, response, nil
	if m := p.mux.Load(); m != nil {
		v.shared = m.c
		if !m.c.packs { // a pipe would pass on packed messages, which this server rejects
			p.Close()
			v.shares = false
			return v.Connect(ctx, uri, opts)
		}
	}
	return p, nil
}

// Handshake returns the handshake that Connect sends: the client's, unless SetHandshake replaced it.
func (v *Visitor) Handshake() any { return v.handshake }

// SetHandshake replaces the handshake that Connect sends, for instance to remove credentials that
// are meant for this daemon only.
func (v *Visitor) SetHandshake(handshake any) { v.handshake = handshake }

// Describe says what the object offers, for a [Forwarder] that connects to no server.  The context
// of a slow call without a deadline then ends when the client disconnects, and the daemon's
// [Observer] gets the calls under the object's name.
func (v *Visitor) Describe(m Metadata) { v.meta, v.response, v.described = m, defaultHandshake, true }

// Inspect makes the daemon hand every request to the [Forwarder], even if the client could
// multiplex.  Call it before Connect.
func (v *Visitor) Inspect() { v.shares = false }

// IsNative reports whether the client knows this project's annotations.  Unlike stock Pyro, such a
// client reconnects by itself, and learns when a call was not executed.
func (v *Visitor) IsNative() bool { return v.conn.native }

// Disconnect ends the client's connection.
func (v *Visitor) Disconnect() { v.conn.cut() }

// AnswersPing reports whether the server that was connected last answers PING while its methods
// run, as those of this project do.
func (v *Visitor) AnswersPing() bool { return v.answersPing }

// Unanswered reports whether a multiplexing client has calls without a reply, also after it has
// disconnected.
func (v *Visitor) Unanswered() bool {
	p := v.pipe.Load()
	return p != nil && p.Pending() > 0
}

// join pipes a multiplexed connection to its server.
func (c *serverConn) join(v *Visitor) {
	p := &relay.Pipe{Client: c.Conn, Server: v.shared.Conn, Object: v.Object, Known: v.shared.object}
	v.pipe.Store(p)
	c.sendNotice.Store(new(p.Tell))
	defer context.AfterFunc(c.ctx, func() { v.shared.Close() })() // The pipe may be blocked in a write.
	if err := p.Run(c.wait); err != nil {
		c.daemon.opts.Logger.LogAttrs(c.ctx, slog.LevelWarn, "calls were not forwarded",
			slog.String("object", v.Object), slog.String("server", v.shared.endpoint), slog.Any("peer", c.peer), slog.Any("error", err))
	}
	if c.daemon.losses.isCutOff.Load() {
		c.daemon.losses.calls.Add(p.Pending())
	}
}

// Contracts returns the contracts of the object's methods, as the latest connected server declares
// them.
func (v *Visitor) Contracts() map[string]expose.Contract { return v.meta.Contracts }

// visitor returns the Visitor for the client that sent the CONNECT m, or nil if its calls may not
// be forwarded.
func (c *serverConn) visitor(m wire.Message, s python.Serializer, handshake any) *Visitor {
	if m.HasAnnotation(annotationForwarded) || c.daemon.opts.Forward == nil {
		return nil
	}
	return &Visitor{conn: c, serializer: s, handshake: handshake,
		shares: c.Pyro4 == nil && m.Serializer == msgpackID && m.HasAbility(wire.AbilityMux) && m.HasAbility(wire.AbilityPacked) && wire.AbilitiesOf(c.daemon.opts.MaxMessageBytes, c.daemon.opts.Compress)[0]&wire.AbilityPacked != 0}
}

// openForwarder gets a Forwarder for a client whose object is not local.  It returns the metadata
// and the handshake response for the client.
func (c *serverConn) openForwarder(call *servedCall, v *Visitor) (*object, any, error) {
	c.isVisitor.Store(true) // first, so that DismissVisitors either finds the connection or refuses it
	if c.daemon.refusesVisitors.Load() {
		return nil, nil, errors.New(errcode.ReasonDraining)
	}
	if v == nil {
		return nil, nil, errors.New(errcode.ReasonUnknownObject)
	}
	v.Object = call.info.Object
	forwarder, err := c.daemon.opts.Forward(call, v)
	if err != nil {
		return nil, nil, err
	}
	c.forwarder, c.forwards, c.undecided = forwarder, v, nil
	return &object{meta: v.meta, contracts: expose.AppendContracts(nil, v.meta.Contracts)}, v.response, nil
}

// openForwarderLate opens the Forwarder for the object that the request m names.  It serves clients
// whose CONNECT named no object, such as Pyro4 with METADATA = False.  If the client is refused, the
// reason becomes the reply to m, and answered is true.
func (dp *dispatcher) openForwarderLate(m wire.Message) (answered bool) {
	s, ok := dp.conn.serializer(m.Serializer)
	if !ok || m.Type != wire.MsgInvoke || dp.conn.refuses() {
		return false
	}
	request, err := relay.Read(m, s, time.Time{})
	if err != nil || dp.conn.daemon.object(request.Object()) != nil {
		return false
	}
	call := dp.newCall(dp.conn.ctx, m, s)
	defer call.end()
	call.info.Object = request.Object()
	if _, _, err = dp.conn.openForwarder(call, dp.conn.undecided); err != nil {
		dp.replyError(call, m, s, python.DaemonError.New("%v", err), notExecuted)
	}
	return err != nil
}

// Forwarded is a request that is forwarded without being decoded.
type Forwarded struct {
	visitor *Visitor
	request *relay.Request
	id      callmeta.ID // stable id, from the client or this daemon; not included in request
	reply   []byte      // encoded reply for the client
	raised  bool        // the reply is an exception
}

// Object returns the id of the object that is called.  That is [Visitor].Object, unless the request
// [Forwarded.IsBound].
func (r *Forwarded) Object() string { return r.request.Object() }

// Method returns the name of the method, or "<batch>" for a batch.
func (r *Forwarded) Method() string { return r.request.Method() }

// Methods returns the names of all methods that the request calls.  A batch may have several, and an
// attribute read has none.
func (r *Forwarded) Methods() []string { return r.request.Methods() }

// Rewrite normalizes the request, so that the server calls exactly what Methods and Object return,
// however ambiguous the encoding was.  Access checks must call it first.
func (r *Forwarded) Rewrite() error {
	if err := r.request.Rewrite(); err != nil {
		return requestError(err)
	}
	return nil
}

// IsOneway reports whether the client expects no reply.
func (r *Forwarded) IsOneway() bool { return r.request.Flags&wire.FlagOneway != 0 }

// Raised reports whether the answer to the request is an exception.
func (r *Forwarded) Raised() bool { return r.raised }

// Annotate adds an annotation for the server, in place of one that the client sent.
func (r *Forwarded) Annotate(id string, data []byte) (err error) {
	r.request.Annotations, err = wire.AppendAnnotations(slices.Clip(r.request.Annotations), Annotations{id: data})
	return err
}

// IsBound reports whether the request must go to the server that the client is already using,
// because it asks for an item of a stream.
func (r *Forwarded) IsBound() bool { return r.request.Object() != r.visitor.Object }

// IsQuestion reports whether the request is a [Proxy.Resolve] of a call that any member may have
// received.
func (r *Forwarded) IsQuestion() bool {
	return r.Object() == daemonID && r.Method() == replycache.Method
}

// Message returns the encoded request, for forwarding through package pipeline.
func (r *Forwarded) Message() ([]byte, error) { return r.request.Append(nil, r.request.Object()) }

// Answer sets the reply to a server's encoded message.
func (r *Forwarded) Answer(message []byte) error {
	m, _, err := wire.ParseMessage(message, len(message))
	if err != nil {
		return err
	}
	return r.answer(m)
}

func (r *Forwarded) answer(m wire.Message) (err error) {
	r.reply, err = r.request.AppendReply(r.reply[:0], m, r.visitor.conn.native)
	r.raised = m.Flags&wire.FlagException != 0
	return err
}

// Forward sends r to the proxy's server, and makes the answer r's reply.  If that is an exception,
// Forward also returns it.  The proxy must come from [Visitor.Connect].
//
// If the error has a [CallID], [Proxy.Resolve] with r as out makes the cached reply r's reply.  The
// error is [ErrUnknownCall] if r [Forwarded.IsQuestion] and the server does not know the call.
func (p *Proxy) Forward(ctx context.Context, r *Forwarded) error {
	r.reply = r.reply[:0]
	err := p.with(ctx, true, func(c conn) error { return c.(*clientConn).forward(ctx, r) })
	if r.IsBound() && (err != nil || r.raised || r.Method() == closeStreamMethod) {
		p.forgetStream(r)
	}
	return err
}

func (c *clientConn) forward(ctx context.Context, r *Forwarded) error {
	if c.broken {
		return c.fault(opSend, false, ErrClosed)
	}
	object := c.object
	if r.IsBound() {
		object = r.request.Object()
	}
	request := *r.request
	if c.wouldPassKeyOn(r.Method()) {
		request.Annotations = relay.EndToEnd(request.Annotations)
	}
	request.Annotations = c.appendStableID(slices.Clip(request.Annotations), r.id)
	c.cacheSlot.Call = 0
	if m := c.members.methods.find(r.Method()); m != nil && m.cached && c.cache.Kept && !r.IsBound() && request.Flags&(wire.FlagOneway|wire.FlagBatch) == 0 {
		request.Annotations = append(wire.AppendCallID(nil, c.cache.Next(&c.cacheSlot)), request.Annotations...)
	}
	out, err := request.Append(c.Out[:0], object)
	if err == nil {
		c.Out, c.seq = out, r.request.Seq
		err = c.finish()
	}
	if err != nil {
		return &LocalError{Err: err}
	}
	m, err := c.exchangeCall(ctx, request.Flags, r.IsBound())
	if err != nil || r.IsOneway() {
		return err
	}
	if err := c.checkReply(m, r.request.Format); err != nil {
		return err
	}
	if r.reply, err = r.request.AppendReply(r.reply, m, r.visitor.conn.native); err != nil {
		return unreadable(err)
	}
	if m.Flags&wire.FlagItemStream != 0 {
		c.proxy.rememberStream(m)
	}
	r.raised = m.Flags&(wire.FlagException|wire.FlagItemStream) == wire.FlagException
	if !r.raised {
		if r.IsQuestion() && replycache.IsElsewhere(r.request.Format, m.Payload) {
			return ErrUnknownCall
		}
		return nil
	}
	err = c.exception(m, r.request.Format)
	if _, unknown := errors.AsType[*LocalError](err); unknown {
		return nil // the client may be able to decode it
	}
	return err
}

// forwardNext is the rest of answerNext for a connection with a Forwarder. err is the error of
// reading m.
func (dp *dispatcher) forwardNext(m wire.Message, err error) (goesOn bool) {
	defer dp.conn.Trim()
	switch {
	case err != nil:
		dp.conn.logBad(err)
		goesOn = dp.answerUnread(err)
	case m.Type == wire.MsgPing:
		goesOn = dp.answerPing(m) == nil
	case m.Type == wire.MsgInvoke:
		dp.conn.beginWaiting(&m)
		goesOn = dp.forward(m)
		dp.conn.caller.end()
	}
	if len(dp.out) > 0 {
		if _, err := dp.conn.Write(dp.out); err != nil {
			return false
		}
		dp.out = bufpool.KeepLarge(dp.out)
	}
	return goesOn
}

// forward has the Forwarder answer a request, and leaves the reply in dp.out.
func (dp *dispatcher) forward(m wire.Message) (goesOn bool) {
	s, ok := dp.conn.serializer(m.Serializer)
	if !ok {
		return false
	}
	call := dp.newCall(dp.conn.ctx, m, s)
	call.observation = dp.observe(m.Size)
	defer func() { call.observation.report(len(dp.out)) }()
	defer call.end()
	if dp.conn.refuses() && !call.oneway {
		dp.replyError(call, m, s, python.ConnectionClosedError.New(errcode.ReasonDraining), notExecuted)
		return false
	}
	if call.oneway {
		dp.conn.forwardsOneway.Store(true)
	}
	losses := &dp.conn.daemon.losses
	if losses.isCutOff.Load() {
		call.observation.ends(CallNotExecuted)
		return dp.conn.loseForwarded(call)
	}
	if m.HasAnnotation(callmeta.IDAnnotation) || m.HasAnnotation(wire.AnnotationPushback) {
		m.Annotations = relay.Without(m.Annotations, callmeta.IDAnnotation, wire.AnnotationPushback)
	}
	request, err := relay.Read(m, s, call.deadline)
	if err != nil {
		return dp.replyError(call, m, s, requestError(err), notExecuted)
	}
	call.info.Object, call.info.Method = request.Object(), request.Method()
	r := &Forwarded{visitor: dp.conn.forwards, request: request, id: call.stableID(), reply: dp.out}
	if call.observation != nil && r.visitor.described && !r.IsBound() {
		call.observation.of(r.visitor.observer(r.Method()))
	}
	ctx := context.Context(call)
	mayNeverEnd := r.IsBound() || (r.visitor.described && call.deadline.IsZero())
	if (mayNeverEnd || r.visitor.cancels.Load()) && !r.IsOneway() { // the server must learn of a hang-up
		// Copy the request, because watchDisconnect reads ahead and may overwrite the read buffer.
		request.Annotations, request.Payload = bytes.Clone(m.Annotations), bytes.Clone(m.Payload)
		waiting, cancel := context.WithCancel(call)
		defer cancel()
		defer dp.conn.watchDisconnect(cancel)()
		ctx = waiting
	}
	err = dp.conn.forwarder.Forward(ctx, r)
	dp.out = r.reply
	switch {
	case err != nil && losses.isCutOff.Load():
		dp.out = dp.out[:0]
		call.observation.ends(CallException)
		return dp.conn.loseForwarded(call)
	case err != nil:
		dp.out = dp.out[:0]
		var a Annotations
		if OutcomeOf(err) == CallNotExecuted {
			a = notExecuted
		}
		goesOn = dp.replyError(call, m, s, err, a) // no server has answered
		if !goesOn && call.oneway && dp.conn.isDraining() {
			// Closing would drop the calls behind this one without a trace.
			dp.conn.turnSenderAway()
			return true
		}
		return goesOn
	case r.IsOneway():
		return true
	case r.raised:
		call.observation.ends(CallException)
	}
	if dp.conn.daemon.opts.Compress {
		dp.out = wire.CompressMessage(dp.out, 0)
	}
	if dp.conn.Pyro4 != nil {
		dp.out, err = dp.conn.Pyro4.Translate(dp.out, 0)
		return err == nil
	}
	return true
}
