package core

import (
	"bytes"
	"context"
	"crypto/tls"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/callmeta"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/servedcall"
)

// CallInfo tells a method about the call it serves, as Pyro5's current_context does.
type CallInfo struct {
	Object        string
	Method        string // empty in [DaemonOptions.ValidateHandshake]
	Peer          net.Addr
	TLS           *tls.ConnectionState // read-only; nil without TLS
	Principal     string               // the client's identity, as [SetPrincipal] set it in [DaemonOptions.ValidateHandshake]
	Serializer    string
	Sequence      uint16
	CorrelationID [16]byte    // the caller's, or a new one
	Annotations   Annotations // the request's annotations, copied for this call
	Pyro4         bool        // the client speaks protocol 48
	Native        bool        // the client claims to be a program of this project
}

// servedCall is the context of a served method.
type servedCall struct {
	context.Context
	info        CallInfo
	observation *observation // nil if nobody observes
	conn        *serverConn
	gatedMember string             // the method or attribute that the connection's gate has allowed, or ""
	number      uint64             // id in the reply cache, or 0
	handshake   bool               // the context is that of ValidateHandshake
	async       bool               // the call runs while the connection reads on
	oneway      bool               // the call has no reply, so it runs even while the daemon drains
	mayPushBack bool               // the client prefers pushback to queueing
	isStream    atomic.Bool        // beginStream has lifted the deadline
	abandoned   atomic.Bool        // watchCaller has seen the caller give up
	cancel      context.CancelFunc // ends the context; set by watchCaller or beginStream, otherwise nil
	deadline    time.Time          // the caller's deadline, or zero
	waiting     context.Context    // see [muxCallers.add]; usually nil

	mu       sync.Mutex // protects what follows; oneway calls and goroutines of a method may outlive the reply
	reply    Annotations
	answered bool
	id       callmeta.ID     // see stableID
	timed    context.Context // Context with the deadline; made on demand
	expiry   *time.Timer     // ends timed at the deadline; may be nil
	stop     context.CancelFunc
}

// Deadline returns the earlier of the caller's deadline and the connection's.
func (c *servedCall) Deadline() (time.Time, bool) {
	if c.isStream.Load() {
		return c.Context.Deadline()
	}
	d, ok := c.Context.Deadline()
	if !c.deadline.IsZero() && (!ok || c.deadline.Before(d)) {
		return c.deadline, true
	}
	return d, ok
}

// Done returns a channel that is closed when the connection's context ends or the caller's deadline
// passes.
func (c *servedCall) Done() <-chan struct{} {
	if c.deadline.IsZero() && !c.isStream.Load() {
		return c.Context.Done()
	}
	return c.withDeadline().Done()
}

// Err says why Done is closed.
func (c *servedCall) Err() error {
	if c.deadline.IsZero() {
		// A stream's method may hold the Done channel of Context, which closes before that of timed.
		if err := c.Context.Err(); err != nil || !c.isStream.Load() {
			return err
		}
	}
	timed := c.withDeadline()
	err := timed.Err()
	if err != nil && context.Cause(timed) == context.DeadlineExceeded {
		return context.DeadlineExceeded
	}
	return err
}

// withDeadline returns a context that ends at the deadline.  It is made on demand, because it costs
// a timer and most methods never wait.
func (c *servedCall) withDeadline() context.Context {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.timed != nil {
		return c.timed
	}
	// The deadline of context.WithDeadline could not be lifted for a stream.
	timed, cancel := context.WithCancelCause(c.Context)
	c.timed, c.stop = timed, func() { cancel(nil) }
	switch left := time.Until(c.deadline); {
	case c.isStream.Load():
	case left <= 0:
		cancel(context.DeadlineExceeded)
	case c.answered:
		cancel(nil)
	default:
		c.expiry = time.AfterFunc(left, func() { cancel(context.DeadlineExceeded) })
	}
	return timed
}

func (c *servedCall) stopExpiryLocked() {
	if c.expiry != nil {
		c.expiry.Stop()
	}
}

// end is called when the method has returned.
func (c *servedCall) end() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.answered = true
	c.stopExpiryLocked()
	if c.stop != nil {
		c.stop()
	}
}

// holdsReading reports whether the method blocks the connection's only reader.
func (c *servedCall) holdsReading() bool { return !c.async && c.conn.sendNotice.Load() == nil }

// beginStream makes the context last until the stream that the method returns has ended, rather
// than until the caller's deadline.  That includes the Done channel that a factory may already hold.
func (c *servedCall) beginStream() {
	c.isStream.Store(true)
	c.withDeadline()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stopExpiryLocked()
	if c.cancel == nil {
		c.cancel = c.stop
	}
}

// keepForStream keeps the context from ending with the reply, and returns the function that ends it.
func (c *servedCall) keepForStream() (cancel func()) {
	c.beginStream() // A method that returns its iterator as an any was not known to stream.
	cancelContext := c.takeCancel()
	c.mu.Lock()
	defer c.mu.Unlock()
	stop := c.stop
	c.stop = nil
	return func() {
		stop()
		cancelContext()
	}
}

// takeCancel removes and returns the call's cancel function, or a no-op if there is none.  The
// result must be called even if the method returns no stream.
func (c *servedCall) takeCancel() context.CancelFunc {
	cancel := c.cancel
	c.cancel = nil
	if cancel == nil {
		return func() {}
	}
	return cancel
}

type servedCallKey struct{}

// Value makes the call known to [CallInfoFrom].
func (c *servedCall) Value(key any) any {
	switch key.(type) {
	case servedCallKey, annotatedKey:
		return c
	case callmeta.IDKey:
		return c.stableID()
	case servedcall.CallerKey:
		return servedcall.Caller{KeepsConnection: c.conn.wantsMux, FailsOver: c.conn.failsOver}
	case servedcall.OnewayKey:
		return c.oneway
	case servedcall.DialedAddrKey:
		if c.conn == nil {
			return nil
		}
		return c.conn.raw.LocalAddr()
	case servedcall.DismissKey:
		if c.conn == nil {
			return nil
		}
		return c.conn.dismiss
	case servedcall.SetGateKey:
		if c.handshake {
			return func(g servedcall.Gate) { c.conn.gate = g }
		}
	case servedcall.SkippableKey:
		if c.handshake {
			return func() { c.conn.isSkippable = true }
		}
	case batchIndexKey:
		return nil
	case callIDKey:
		return c.conn.cache.Name(c.number)
	case callmeta.ContextKey:
		return callMetaFrom(c.Context).serving(c.info.CorrelationID, traceFromMap(c.info.Annotations))
	}
	return c.Context.Value(key)
}

// takeReply returns the annotations of the reply; later ones are ignored.
func (c *servedCall) takeReply() Annotations {
	c.end()
	c.mu.Lock()
	reply := c.reply
	c.mu.Unlock()
	if c.conn == nil || c.conn.daemon.opts.ReplyAnnotations == nil {
		return reply
	}
	return c.conn.daemon.annotated(c, reply)
}

// CallInfoFrom returns the call that ctx belongs to; nil outside of a served call.
func CallInfoFrom(ctx context.Context) *CallInfo {
	if call, ok := ctx.Value(servedCallKey{}).(*servedCall); ok {
		return &call.info
	}
	return nil
}

// annotatedKey finds the context of a method, without making a CallInfo.
type annotatedKey struct{}

func (c *servedCall) annotation(id string) (string, bool) {
	data, ok := c.info.Annotations[id]
	return string(data), ok
}

// IsServed reports whether [CallInfoFrom] would return a call, at less cost.
func IsServed(ctx context.Context) bool { return ctx.Value(annotatedKey{}) != nil }

// RequestAnnotation returns an annotation of the call that ctx belongs to.  It costs less than
// [CallInfoFrom].  It returns false if there is no such annotation, and outside of a served call.
func RequestAnnotation(ctx context.Context, id string) (data string, ok bool) {
	if call, ok := ctx.Value(annotatedKey{}).(interface{ annotation(string) (string, bool) }); ok {
		return call.annotation(id)
	}
	return "", false
}

// CallerName returns "principal@address" of the client whose call ctx belongs to, or the address
// alone if the client has no principal.  It costs less than [CallInfoFrom].  It returns "" outside
// of a served call.
func CallerName(ctx context.Context) string {
	switch call := ctx.Value(annotatedKey{}).(type) {
	case *directCall:
		return call.conn.name.of(call.conn.principal, call.conn.peer)
	case *servedCall:
		return new(callerName).of(call.info.Principal, call.info.Peer)
	}
	return ""
}

// SetPrincipal sets the client's identity, which the calls of its connection find in their
// [CallInfo].  It has no effect outside of [DaemonOptions.ValidateHandshake].
func SetPrincipal(ctx context.Context, name string) {
	call, ok := ctx.Value(servedCallKey{}).(*servedCall)
	if !ok || !call.handshake {
		return
	}
	call.mu.Lock()
	defer call.mu.Unlock()
	if !call.answered {
		call.conn.principal, call.info.Principal = name, name
	}
}

// AnnotateReply adds a copy of data as an annotation to the reply of the call that ctx belongs to.
// It has no effect after the method has returned, outside of a served call, or if id is not four
// ASCII characters or is reserved by core.
func AnnotateReply(ctx context.Context, id string, data []byte) {
	call, ok := ctx.Value(servedCallKey{}).(*servedCall)
	if !ok || !isUserAnnotation(id) {
		return
	}
	call.mu.Lock()
	defer call.mu.Unlock()
	if call.answered {
		return
	}
	if call.reply == nil {
		call.reply = make(Annotations)
	}
	call.reply[id] = bytes.Clone(data)
}

// SetConnValue attaches a value to the client's connection, within
// [DaemonOptions.ValidateHandshake].  Elsewhere it does nothing.
func SetConnValue(ctx context.Context, value any) {
	call, ok := ctx.Value(servedCallKey{}).(*servedCall)
	if !ok || !call.handshake {
		return
	}
	call.mu.Lock()
	defer call.mu.Unlock()
	if !call.answered {
		call.conn.value = value
	}
}

// ConnValue returns the value that [SetConnValue] attached to the connection of the served call
// that ctx belongs to, or nil.
func ConnValue(ctx context.Context) any {
	if call, ok := ctx.Value(servedCallKey{}).(*servedCall); ok {
		return call.conn.value
	}
	return nil
}

// callerName caches the result of [CallerName] for a connection.  The zero value is ready, and safe
// for concurrent use.
type callerName struct {
	once sync.Once
	text string
}

// of returns "principal@address", or the address alone if there is no principal.  It keeps the text
// of its first call.  A nil address is empty.
func (n *callerName) of(principal string, address net.Addr) string {
	n.once.Do(func() {
		if address != nil {
			n.text = address.String()
		}
		if principal != "" {
			n.text = principal + "@" + n.text
		}
	})
	return n.text
}
