package core

import (
	"bytes"
	"context"
	"errors"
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
)

// A daemon can pass on the calls for objects that other servers have.  A client connects to it as
// to any server.  For its connection there is another one to the server that has the object, so
// that sessions and item streams are where they would be without the daemon in between.  Requests
// and replies are copied; only the object id in a request changes, because the server may know the
// object by another one.
//
// When the client and the server both make many calls at once, their connections are joined by a
// [relay.Pipe], which knows no calls.  Nothing is repeated then: such a client does that itself.
// It also numbers its calls itself, in the session that the server has opened for the daemon.

// Forwarder passes on the calls of one client.
type Forwarder interface {
	// Forward has a server answer the request, by [Visitor.Connect] and [Proxy.Forward].  Nil sends
	// the client what the server has answered last, also if that is an exception.  An error is sent
	// in place of it.  The daemon waits for one request before it reads the next.
	Forward(ctx context.Context, r *Forwarded) error
	// Close is called when the client has gone.
	Close() error
}

// Visitor is a client that wants to call an object which the daemon does not have.
type Visitor struct {
	Object string // the id that the client uses

	conn       *serverConn
	serializer python.Serializer
	handshake  any
	response   any // of the server that has the object
	meta       Metadata
	shares     bool        // the client makes many calls at once
	shared     *clientConn // to a server that takes them; nil if there is none
	pipe       atomic.Pointer[relay.Pipe]

	answersPing bool
}

// Connect returns a proxy that is connected to the server at uri, as the client would connect: with
// its serializer, its protocol and its handshake.  Of opts the rest counts.  A refusal is an
// [ErrNotAdmitted], unless its reason may pass.
func (v *Visitor) Connect(ctx context.Context, uri python.URI, opts ProxyOptions) (*Proxy, error) {
	opts.Plain, opts.Protocol, opts.Handshake, opts.Credentials = !v.shares || opts.Compress, wire.ProtocolVersion, v.handshake, nil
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
			refused.Final = refused.Reason != dial.ReasonDraining && refused.Reason != dial.ReasonFull
		}
		p.Close()
		return nil, err
	}
	v.meta, v.response, v.shared = meta, response, nil
	if m := p.mux.Load(); m != nil {
		v.shared = m.c
		if !m.c.packs { // an end must not get what it does not know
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

// Describe says what the object offers, for a [Forwarder] that connects to no server.
func (v *Visitor) Describe(m Metadata) { v.meta, v.response = m, defaultHandshake }

// Inspect makes the daemon hand each request of the client to the [Forwarder], also if the client
// makes many calls at once.  Call it before Connect.
func (v *Visitor) Inspect() { v.shares = false }

// Disconnect ends the client's connection.
func (v *Visitor) Disconnect() { v.conn.cut() }

// AnswersPing reports whether the server that was connected last answers PING while its methods
// run, as those of this project do.
func (v *Visitor) AnswersPing() bool { return v.answersPing }

// Unanswered reports whether the client waits for answers, or has gone without them.
func (v *Visitor) Unanswered() bool {
	p := v.pipe.Load()
	return p != nil && p.Pending() > 0
}

// join passes on all that comes from a client that makes many calls at once.
func (c *serverConn) join(v *Visitor) {
	p := &relay.Pipe{Client: c.Conn, Server: v.shared.Conn, Object: v.Object, Known: v.shared.object}
	v.pipe.Store(p)
	c.sendNotice.Store(new(p.Tell))
	p.Run(c.wait)
}

// Contracts returns those of the object's methods, as the server that was connected last declares
// them.
func (v *Visitor) Contracts() map[string]expose.Contract { return v.meta.Contracts }

// visitor returns a client whose CONNECT is m as a visitor, or nil if its calls may not be passed
// on.
func (c *serverConn) visitor(m wire.Message, s python.Serializer, handshake any) *Visitor {
	if m.HasAnnotation(annotationForwarded) || c.daemon.opts.Forward == nil {
		return nil
	}
	return &Visitor{conn: c, serializer: s, handshake: handshake,
		shares: c.Pyro4 == nil && m.Serializer == msgpackID && m.HasAbility(wire.AbilityMux) && m.HasAbility(wire.AbilityPacked) && wire.AbilitiesOf(c.daemon.opts.MaxMessageBytes, c.daemon.opts.Compress)[0]&wire.AbilityPacked != 0}
}

// openForwarder finds who passes on the calls of a client whose object is not here, and returns what the
// client is told of the object.
func (c *serverConn) openForwarder(call *servedCall, v *Visitor) (*object, any, error) {
	if v == nil {
		return nil, nil, errors.New("unknown object")
	}
	v.Object = call.info.Object
	forwarder, err := c.daemon.opts.Forward(call, v)
	if err != nil {
		return nil, nil, err
	}
	c.forwarder, c.forwards, c.undecided = forwarder, v, nil
	return &object{meta: v.meta, contracts: expose.AppendContracts(nil, v.meta.Contracts)}, v.response, nil
}

// openForwarderLate is receive for a client whose CONNECT named no object, as that of Pyro4 with
// METADATA = False.  Its request m tells the object.  If the client is refused, the reason is the
// answer to m.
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

// Forwarded is a request that is passed on as it came.
type Forwarded struct {
	visitor *Visitor
	request *relay.Request
	reply   []byte // a message for the client
	raised  bool   // it is an exception
}

// Object returns the id of the object that is called.  That is [Visitor].Object, unless the request
// [Forwarded.IsBound].
func (r *Forwarded) Object() string { return r.request.Object() }

// Method returns the name of the method; that of a batch is "<batch>".
func (r *Forwarded) Method() string { return r.request.Method() }

// Methods returns the names of the methods that the request calls: those of a batch, none if it
// reads an attribute.
func (r *Forwarded) Methods() []string { return r.request.Methods() }

// Rewrite makes sure that the server calls what Methods and Object return, however odd the request
// is.  Those who refuse some methods call it first.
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

// IsBound reports whether the request makes sense only at the server that has the client already:
// it asks for an item of a stream.
func (r *Forwarded) IsBound() bool { return r.request.Object() != r.visitor.Object }

// IsQuestion reports whether the request is that of [Proxy.Resolve], for a call that any member may
// have got.
func (r *Forwarded) IsQuestion() bool {
	return r.Object() == daemonID && r.Method() == replycache.Method
}

// Message returns the request as it came, for programs that pass it on by package pipeline.
func (r *Forwarded) Message() ([]byte, error) { return r.request.Append(nil, r.request.Object()) }

// Answer makes a message of a server the reply.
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

// Forward passes a request on.  The reply goes to the client, also if it is an exception, which
// Forward returns then.  The proxy has to be one of [Visitor.Connect].
//
// If the error has a [CallID], [Proxy.Resolve] with r in place of out makes the kept answer the
// reply.  The error is [ErrUnknownCall] if r [Forwarded.IsQuestion] and that is the reply.
func (p *Proxy) Forward(ctx context.Context, r *Forwarded) error {
	r.reply = r.reply[:0]
	return p.with(ctx, true, func(c conn) error { return c.(*clientConn).forward(ctx, r) })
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
	m, err := c.exchange(ctx, !r.IsOneway())
	if err != nil || r.IsOneway() {
		return err
	}
	if err := c.checkReply(m, r.request.Format); err != nil {
		return err
	}
	if r.reply, err = r.request.AppendReply(r.reply, m, r.visitor.conn.native); err != nil {
		return unreadable(err)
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
		return nil // it is for the client to understand
	}
	return err
}

// forwardNext is the rest of answerNext for a client whose object is elsewhere.  err is that of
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
		goesOn = dp.forward(m)
	}
	if len(dp.out) > 0 {
		if _, err := dp.conn.Write(dp.out); err != nil {
			return false
		}
		dp.out = bufpool.KeepLarge(dp.out)
	}
	return goesOn
}

// forward has a request answered by another server, and makes the reply c.out.
func (dp *dispatcher) forward(m wire.Message) (goesOn bool) {
	s, ok := dp.conn.serializer(m.Serializer)
	if !ok {
		return false
	}
	call := dp.newCall(dp.conn.ctx, m, s)
	call.observation = dp.observe(m.Size)
	defer func() { call.observation.report(len(dp.out)) }()
	defer call.end()
	if dp.conn.refuses() {
		dp.replyError(call, m, s, python.ConnectionClosedError.New(dial.ReasonDraining), notExecuted)
		return false
	}
	request, err := relay.Read(m, s, call.deadline)
	if err != nil {
		return dp.replyError(call, m, s, requestError(err), notExecuted)
	}
	call.info.Object, call.info.Method = request.Object(), request.Method()
	r := &Forwarded{visitor: dp.conn.forwards, request: request, reply: dp.out}
	ctx := context.Context(call)
	if r.IsBound() && !r.IsOneway() { // the next item of a stream may never come
		request.Annotations, request.Payload = bytes.Clone(m.Annotations), bytes.Clone(m.Payload)
		waiting, cancel := context.WithCancel(call)
		defer cancel()
		defer dp.conn.watchDisconnect(cancel)()
		ctx = waiting
	}
	err = dp.conn.forwarder.Forward(ctx, r)
	dp.out = r.reply
	switch {
	case err != nil:
		dp.out = dp.out[:0]
		var a Annotations
		if OutcomeOf(err) == CallNotExecuted {
			a = notExecuted
		}
		return dp.replyError(call, m, s, err, a) // no server has answered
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
