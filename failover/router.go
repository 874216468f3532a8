package failover

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/sockerr"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/tcpdial"
)

// Router is a server-side load balancer for clients that know nothing of groups, such as stock
// Pyro5.  They call a name at one server, which forwards their calls to a live member.  Its method
// Forward is for [core.DaemonOptions].Forward.
//
// Each client gets its own connection to one member, so sessions and item streams work as they do
// without the router.  The client sticks to that member until a call fails there or the member
// leaves the group.  The next member then gets the later calls, and the failed one if that did not
// run or may run twice.  For an [expose.Once] method the client gets the cached reply.  Otherwise
// it gets a ConnectionClosedError, as from a server that died.
//
// The router asks for that reply with its own handshake, which the members must accept.  A result
// from [expose.Options].Outcome travels as msgpack, so its tuples and sets arrive as lists.
//
// A client with an open item stream loses it when [core.Unavailable] moves the client to another
// member.  A stock client stays with its node, and keeps waiting there if that node is cut off.
//
// If the network drops the connection to a healthy member, the call waits for TCP's timeout of 10 s or
// more.  The router buffers one request and one reply for each client, so a slow member delays only its
// own clients.  Apart from streams, a client's calls of Pyro.Daemon go to the router's daemon.
//
// A call that reaches no member fails after [Options].CallTimeout, five seconds by default.
// The default for a one-way call is a minute, since its sender would not learn of the loss.
// AttemptTimeout does not apply, so a method may run for any time.  Nor do RetryOn and HedgeAfter, because
// each client has a session.  The other options mean the same as for a Proxy.
type Router struct {
	resolver      Resolver
	opts          Options
	onewayTimeout time.Duration // replaces CallTimeout for one-way calls
	pingers       pingers

	mu     sync.Mutex // guards what follows
	groups map[string]*routed
	idle   map[string]*history // groups that had clients recently
}

// routed is a group that clients of a router call.
type routed struct {
	*Proxy
	clients int      // guarded by Router.mu
	pingers *pingers // those of the router
}

// NewRouter returns a router to the groups that r knows.
func NewRouter(r Resolver, opts Options) *Router {
	onewayTimeout := opts.CallTimeout
	if opts.CallTimeout <= 0 {
		opts.CallTimeout, onewayTimeout = 5*time.Second, time.Minute
	}
	if opts.Subset == 0 {
		opts.Subset = -1 // the router acts for many clients, which should spread over all members
	}
	return &Router{resolver: r, opts: opts, onewayTimeout: onewayTimeout, groups: make(map[string]*routed), idle: make(map[string]*history)}
}

// Forward connects a client to a member of the group that it calls.
func (r *Router) Forward(ctx context.Context, v *core.Visitor) (core.Forwarder, error) {
	// The timeout is shorter than the daemon's handshake timeout, so that the client gets the
	// reason.
	ctx, cancel := context.WithTimeout(ctx, r.opts.CallTimeout)
	defer cancel()
	s := &session{router: r, visitor: v, group: r.enter(v.Object)}
	if err := s.group.do(ctx, request{kind: forward, name: "connect", session: s}); err != nil {
		s.Close()
		return nil, connectError(v.Object, err)
	}
	return s, nil
}

// connectError returns the error for a client that the router cannot connect.
func connectError(group string, err error) error {
	switch {
	case errors.Is(err, python.NamingError):
		return errors.New("unknown object")
	case errors.Is(err, core.ErrNotAdmitted):
		if e, ok := errors.AsType[*core.TransportError](err); ok {
			return errors.New(e.Err.Error())
		}
	}
	return fmt.Errorf("no member of %s can be reached: %v", group, err)
}

// enter returns the named group, which it creates if necessary, and counts one more client of it.
func (r *Router) enter(name string) *routed {
	r.mu.Lock()
	defer r.mu.Unlock()
	g := r.groups[name]
	if g == nil {
		g = &routed{Proxy: New(name, r.resolver, r.opts), pingers: &r.pingers}
		g.routes = true
		r.recallLocked(g.Proxy)
		r.groups[name] = g
	}
	g.clients++
	return g
}

// Clients returns the number of connected clients.
func (r *Router) Clients() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := 0
	for _, g := range r.groups {
		n += g.clients
	}
	return n
}

// leave is called when a client has gone.
func (r *Router) leave(g *routed) {
	r.mu.Lock()
	g.clients--
	last := g.clients == 0
	if last {
		delete(r.groups, g.group)
		r.rememberLocked(g.Proxy)
	}
	r.mu.Unlock()
	if last {
		g.Close()
	}
}

// session is a client of a router.  Its calls come one after the other.
type session struct {
	router  *Router
	group   *routed
	visitor *core.Visitor
	member  *replica          // the client's current member; nil before the first
	proxy   *core.Proxy       // proxy for member; nil if not connected
	dials   *tcpdial.Recorder // the dialer of proxy
	pinger  *pinger           // for the keepalives at member; nil if not connected, or if member answers none
	pin     core.Pinned       // contracts of proxy
	former  *core.Proxy       // proxy for the last member that left with open item streams, or nil
}

// Forward implements core.Forwarder.
func (s *session) Forward(ctx context.Context, r *core.Forwarded) error {
	if r.IsQuestion() {
		return clientError(s.ask(ctx, r))
	}
	if !r.IsBound() {
		return clientError(s.group.do(ctx, request{kind: forward, name: r.Method(), session: s, forwarded: r, out: r}))
	}
	send := s.send
	if s.former != nil && s.former.OwnsStream(r) {
		send = s.sendFormer
	} else if s.proxy == nil {
		return python.ConnectionClosedError.New("the server has gone")
	}
	start := s.group.now()
	err := send(ctx, r)
	if s.group.observer != nil {
		s.group.observeCall(start, err)
	}
	return clientError(err)
}

// ask forwards a query for the outcome of a call to one member after the other, until one knows it.
// The client is told "unknown" only if every member has said so or is down.  The session stays with
// the last member queried, which is harmless: a Go proxy opens a connection just for the query.
func (s *session) ask(ctx context.Context, r *core.Forwarded) (unreachable error) {
	v := s.group.view.Load()
	if v == nil {
		return core.ErrClosed
	}
	var members, suspects []*replica // suspects may hang, so they are asked last
	for _, c := range v.candidates {
		if c.ejected.Load() == 0 {
			members = append(members, c.replica)
		} else {
			suspects = append(suspects, c.replica)
		}
	}
	answered := false // r has a reply
	for _, member := range append(members, suspects...) {
		short, cancel := context.WithTimeout(ctx, s.group.opts.ConnectTimeout)
		err := s.connect(short, member, s.group.opts.ConnectTimeout)
		if err == nil {
			err = s.send(short, r)
		}
		cancel()
		switch {
		case err == nil:
			return nil
		case errors.Is(err, core.ErrUnknownCall) || clientError(err) == nil: // a stock server raises an exception
			answered = true
		case s.proxy != nil || !sockerr.IsRefused(err):
			s.group.suspect(member)
			unreachable = err
		}
	}
	if unreachable == nil && !answered {
		return ErrUnreachable
	}
	return unreachable
}

// clientError returns what the client gets for the error of a call: nil if a member has replied,
// and otherwise what it would see if a server died.
func clientError(err error) error {
	if errors.Is(err, errCrashes) {
		return errcode.TooManyCrashes.New("%v", err)
	}
	if refusal := refusalIn(err); refusal != nil { // A client would retry a ConnectionClosedError until its deadline.
		return refusal
	}
	last := err
	if call, ok := outermost(err).(*CallError); ok && call.Attempts == 1 {
		last = call.Err // after several attempts, an earlier one may have run
	}
	switch outermost(last).(type) {
	case *python.Exception:
		return nil
	case *core.LocalError:
		return last
	}
	if err == nil {
		return nil
	}
	e := python.ConnectionClosedError.New("%v", err)
	e.NotExecuted = core.OutcomeOf(err) == core.CallNotExecuted
	return e
}

// Close implements core.Forwarder.
func (s *session) Close() error {
	if s.member != nil && s.visitor.Unanswered() { // the client may have left after a keepalive timeout
		s.group.suspect(s.member)
	}
	s.disconnect()
	s.closeFormer()
	s.router.leave(s.group)
	return nil
}

func (s *session) disconnect() {
	if s.proxy != nil {
		s.proxy.Close()
		s.proxy = nil
	}
	if s.pinger != nil {
		s.pinger.release()
		s.pinger = nil
	}
}

// stays returns the client's current member, unless the call has failed there or it has left the
// group.
func (s *session) stays(tried []*replica) *replica {
	if s.member == nil || s.member.retired.Load() || slices.Contains(tried, s.member) {
		return nil
	}
	return s.member
}

// hasOwnKey reports whether the client has given the call an idempotency key, with which it may
// retry at another router.  A stock client's key does not count, because that client has only
// inherited it from a call that it is serving.
func (s *session) hasOwnKey(ctx context.Context) bool {
	_, keyed := core.RequestAnnotation(ctx, NumberAnnotation)
	return keyed && s.visitor.IsNative()
}

// contract returns the contract of a method.
func (s *session) contract(method string) expose.Contract {
	return mergeContracts(s.group.opts.Contracts[method], s.pin.Contract(method))
}

// connect makes a member the client's current one, and pins its contracts for the next request.
func (s *session) connect(ctx context.Context, to *replica, timeout time.Duration) error {
	if s.member != to {
		if s.proxy != nil && s.member.retired.Load() && s.proxy.HasStreams() {
			s.closeFormer()
			s.former, s.proxy = s.proxy, nil
		}
		s.disconnect()
		s.member = to
	}
	if s.proxy == nil {
		opts := s.group.opts.Proxy
		dials := tcpdial.NewRecorder(opts.Dial)
		opts.Dial = dials.Dial
		p, err := s.visitor.Connect(core.WithConnectTimeout(ctx, timeout), to.uri, opts)
		if err != nil {
			return err
		}
		s.proxy, s.dials = p, dials
		to.connected.Store(s.group.now())
		s.holdPinger()
	}
	s.pin = s.proxy.Pin()
	return nil
}

// send sends a request to the current member, after connect.
func (s *session) send(ctx context.Context, r *core.Forwarded) error {
	if s.visitor.AnswersPing() {
		var stop func()
		ctx, stop = s.guard(ctx, r.IsOneway())
		defer stop()
	}
	if r.IsBound() { // never retried, so no contract applies
		return s.proxy.Forward(ctx, r)
	}
	return s.pin.Forward(ctx, r)
}

// sendFormer sends a request for an item stream to the member that has left, and disconnects from
// it after its last stream.
func (s *session) sendFormer(ctx context.Context, r *core.Forwarded) error {
	err := s.former.Forward(ctx, r)
	if !s.former.HasStreams() {
		s.closeFormer()
	}
	return err
}

func (s *session) closeFormer() {
	if s.former != nil {
		s.former.Close()
		s.former = nil
	}
}
