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
	hint  hint // set for byHint
	conn  net.Conn
	err   error
}

// Connect offers connections to accept, one at a time, until accept returns nil.  Accept owns each
// connection that it gets.  If all routes fail, Connect returns the error of dialing by name.  An
// empty service means none.
func (d *dialer) Connect(ctx context.Context, name, service string, accept func(attempt) error) error {
	if isLiteral(name) {
		conn, err := d.dial(ctx, "tcp", name)
		if err != nil {
			return err
		}
		return accept(attempt{conn: conn})
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r := race{dialer: d, name: name, service: service, attempts: make(chan attempt), tried: map[string]bool{}}
	defer func() { go r.closeLosers() }()
	return r.run(ctx, accept)
}

// race is the state of one [dialer.Connect].
type race struct {
	*dialer
	name, service string

	attempts     chan attempt
	underWay     int
	tried        map[string]bool // IP addresses with their ports
	serviceDials int
}

func (r *race) run(ctx context.Context, accept func(attempt) error) error {
	r.start(ctx, r.name, attempt{route: byName})
	next := time.NewTimer(stagger)
	defer next.Stop()
	var nameErr error
	for r.underWay > 0 || (isUnresolved(nameErr) && r.wantsService(ctx)) {
		select {
		case <-next.C:
			// A refusal mostly means that the node is down, which its peers must learn quickly.
			if nameErr != nil && !isUnresolved(nameErr) {
				return nameErr
			}
			r.startNext(ctx)
			next.Reset(stagger)
		case a := <-r.attempts:
			r.underWay--
			if a.err == nil {
				r.tried[a.conn.RemoteAddr().String()] = true
				a.err = accept(a)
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
