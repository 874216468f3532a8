package transport

import (
	"context"
	"errors"
	"net"
	"time"
)

const (
	// stagger is how long a dial may take before the next route is tried as well.
	stagger = 100 * time.Millisecond
	// slowHandshake is the same for a handshake.  It is longer, since a second handshake adds to the load of
	// a node that is merely busy.
	slowHandshake = 500 * time.Millisecond
	// serviceTries bounds the connections to the peer service in one dial.  Each reaches a random node.
	serviceTries = 15
)

// DialFunc is [net.Dialer.DialContext], or takes its place in tests.
type DialFunc func(ctx context.Context, network, address string) (net.Conn, error)

// dialer connects to nodes by name, also while the DNS is down or gives an old address.  If the name
// fails or is slow, it tries the node's hint, and then the peer service.  Any of these routes may lead
// to another node, which the caller's handshake finds out.
type dialer struct {
	dial  DialFunc
	hints hints
}

// route is the way by which a connection was made.
type route int

const (
	byName route = iota
	byHint
	byService
)

// attempt is the outcome of dialing by one route.
type attempt struct {
	route route
	hint  hint     // set for byHint
	conn  net.Conn // nil after an error
	err   error

	reached net.Addr // where the connection has led; set when its handshake begins
	reply   *Reply   // the other node's answer, which may be a refusal
}

// greeter is the caller's side of [dialer.Connect].
type greeter struct {
	// shakeHands returns the connection to use, or closes the attempt's.  Several may run at once, and ctx
	// ends when another has won.  Nil means that there is no handshake.
	shakeHands func(ctx context.Context, a attempt) (net.Conn, *Reply, error)
	// accept gets the outcomes of the handshakes, one at a time, until it returns nil.  It owns each
	// connection that it gets.
	accept func(attempt) error
}

// greet returns an attempt that has connected, with the outcome of its handshake.
func (g greeter) greet(ctx context.Context, a attempt) attempt {
	a.reached = a.conn.RemoteAddr()
	if g.shakeHands != nil {
		a.conn, a.reply, a.err = g.shakeHands(ctx, a)
	}
	return a
}

// Connect offers connections to g until it accepts one.  If all routes fail, Connect returns the error
// of dialing by name.  An empty service means none.
func (d *dialer) Connect(ctx context.Context, name, service string, g greeter) error {
	if isLiteral(name) {
		conn, err := d.dial(ctx, "tcp", name)
		if err != nil {
			return err
		}
		return g.accept(g.greet(ctx, attempt{conn: conn}))
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r := race{dialer: d, greeter: g, name: name, service: service, attempts: make(chan attempt), tried: map[string]bool{}}
	defer func() { go r.closeLosers() }()
	return r.run(ctx)
}

// race is the state of one [dialer.Connect].
type race struct {
	*dialer
	greeter
	name, service string

	attempts     chan attempt
	underWay     int             // dials and slow handshakes, each of which sends to attempts
	slow         int             // the handshakes among them
	tried        map[string]bool // IP addresses with their ports
	serviceDials int
}

func (r *race) run(ctx context.Context) error {
	r.start(ctx, r.name, attempt{route: byName})
	next := time.NewTimer(stagger)
	defer next.Stop()
	var nameErr error
	for r.underWay > 0 || (isUnresolved(nameErr) && r.wantsService(ctx)) {
		select {
		case <-next.C:
			// A refusal mostly means that the node is down, which its peers must learn quickly.
			if nameErr != nil && !isUnresolved(nameErr) && r.slow == 0 {
				return nameErr
			}
			r.startNext(ctx)
			next.Reset(stagger)
		case a := <-r.attempts:
			r.underWay--
			if a.reached != nil {
				r.slow--
			} else if a.err == nil && !r.greetInTime(ctx, &a) {
				continue
			}
			if a.reached != nil {
				a.err = r.accept(a)
			}
			if a.err == nil {
				return nil
			}
			if a.route == byName {
				nameErr = a.err
				r.tried[addressIn(nameErr)] = true
				r.startNext(ctx)
				next.Reset(stagger)
			}
		}
	}
	return nameErr
}

// greetInTime does the handshake of a, and reports whether that has ended.  A slow one goes on in the
// background, since a frozen process at an old address would otherwise hide the other routes.
func (r *race) greetInTime(ctx context.Context, a *attempt) bool {
	r.tried[a.conn.RemoteAddr().String()] = true
	greeted := make(chan attempt)
	go func(dialed attempt) { greeted <- r.greet(ctx, dialed) }(*a)
	select {
	case *a = <-greeted:
		return true
	case <-time.After(slowHandshake):
		r.underWay++
		r.slow++
		go func() { r.attempts <- <-greeted }()
		return false
	}
}

// startNext dials by the next route, if there is one.  A hint may have arrived since the last call.
func (r *race) startNext(ctx context.Context) {
	h := r.hints.get(r.name)
	switch {
	case h.address != "" && !r.tried[h.address]:
		r.tried[h.address] = true
		r.start(ctx, h.address, attempt{route: byHint, hint: h})
	case r.wantsService(ctx):
		r.serviceDials++
		r.start(ctx, r.service, attempt{route: byService})
	}
}

// wantsService reports whether to dial the peer service.  That is unnecessary for a node that has
// been reached before: if it moves, it connects to this node when it starts.
func (r *race) wantsService(ctx context.Context) bool {
	return r.service != "" && r.serviceDials < serviceTries && ctx.Err() == nil && !r.hints.get(r.name).verified
}

func (r *race) start(ctx context.Context, address string, a attempt) {
	r.underWay++
	go func() {
		a.conn, a.err = r.dial(ctx, "tcp", address)
		r.attempts <- a
	}()
}

func (r *race) closeLosers() {
	for range r.underWay {
		a := <-r.attempts
		if a.err == nil {
			a.conn.Close()
		}
	}
}

func isUnresolved(err error) bool {
	_, ok := errors.AsType[*net.DNSError](err)
	return ok
}

// addressIn returns the address at which a dial has failed, or "" if the error does not say.
func addressIn(err error) string {
	e, ok := errors.AsType[*net.OpError](err)
	if !ok || e.Addr == nil {
		return ""
	}
	return e.Addr.String()
}
