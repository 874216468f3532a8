package broker

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/evidence"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/tcpdial"
	"github.com/pyro-cluster/pyro-cluster/internal/client/servertoken"
)

const (
	// ownerLease is how long a node may begin calls of a callback after a linearizable read has
	// confirmed that it is the owner. A node that takes over first waits for takeoverDelay, which is
	// longer, so only a call that is already running can overlap with those of the new owner; see
	// awaitPredecessors for that. This is a lease as in Ongaro, "Consensus: Bridging Theory and
	// Practice", section 6.4.1: it assumes only bounded clock drift.
	ownerLease    = 500 * time.Millisecond
	takeoverDelay = 650 * time.Millisecond
)

// fence lets a node call a callback only while it holds the lease.
type fence struct {
	until       atomic.Pointer[time.Time] // expiry of the lease; nil before the first one
	inflight    atomic.Int32              // running calls; while there is one, writes need the lease
	accepts     atomic.Bool               // the callback's port has accepted the latest connection
	isUnchecked atomic.Bool               // the latest connection has failed for a reason that may be this node's own
	hasRaised   atomic.Bool               // a call has raised since the last checkConnection

	mayIdentify   func() bool // the subscribers' permissions allow the node to present its server token
	hasIdentified atomic.Bool // they did so when the latest connection was made
	isGuarded     atomic.Bool // the server of the latest connection enforces the ACL

	dials        *tcpdial.Recorder // makes the connections for calls
	probers      *probers          // those of the node
	probeOptions core.ProxyOptions // for connections that carry no call, and so need no lease and no token

	uncheckedAt time.Time // the latest failure that may have been this node's own; see isExcused
}

// newProxy returns the proxy for a callback. Each of its connections carries one call at a time, and
// each call gets an answer, so that the fence can tell where a request begins.
func (f *fence) newProxy(uri python.URI, opts core.ProxyOptions, probers *probers, serializer string, mayIdentify func() bool) *core.Proxy {
	f.probers, f.mayIdentify = probers, mayIdentify
	if opts.Dial == nil {
		opts.Dial = tcpdial.Sequential
	}
	opts.Serializer = serializer
	opts.Plain, opts.AwaitOneway = true, true
	opts.ConnectTimeout = connectTimeout
	opts.MaxConns, opts.MaxIdle = 0, 1
	f.dials = tcpdial.NewRecorder(opts.Dial)
	f.probeOptions = opts
	f.probeOptions.ServerToken = nil

	opts.ConnectAnnotations = core.Annotations{servertoken.GreetingRequest: {}}
	opts.ValidateHandshake = func(answer any) error {
		f.isGuarded.Store(answer == any(servertoken.Greeting))
		return nil
	}
	if ownToken := opts.ServerToken; ownToken != nil {
		opts.ServerToken = func(uri python.URI) string {
			may := mayIdentify()
			f.hasIdentified.Store(may)
			if !may {
				return ""
			}
			return ownToken(uri)
		}
	}
	opts.Dial = f.dial
	return core.NewProxy(uri, opts)
}

// call calls a callback through a proxy from newProxy. The lease must last until the
// request has begun.
func (f *fence) call(ctx context.Context, callback *core.Proxy, method string, args ...any) error {
	// Any other server ignores the token, and would lose its session instance with the connection.
	if f.isGuarded.Load() && f.hasIdentified.Load() != f.mayIdentify() {
		callback.Release() // Only a new connection can present the token, or do without it.
	}
	f.inflight.Add(1)
	defer f.inflight.Add(-1)
	err := f.whileAlive(ctx, callback, func(ctx context.Context) error { return callback.Call(ctx, method, nil, args...) })
	if resultOf(err) == callbackRaised {
		f.hasRaised.Store(true)
	}
	return err
}

// checkConnection must come between a call that has raised and the next one. If the method has Pyro's
// decorator @callback, the daemon closes the connection after an exception, and an event that was written
// to it would be lost. A ping finds that out, and otherwise keeps the connection with its session
// instance. It has no deadline, since a busy daemon would answer the next call no sooner.
func (f *fence) checkConnection(ctx context.Context, callback *core.Proxy) {
	if f.hasRaised.Swap(false) {
		_ = f.whileAlive(ctx, callback, callback.Ping) // If it fails, the next call connects again.
	}
}

// isBusy reports whether a ping, or a call that did not run, has failed at a program that lives but has
// no time. A multiplex server answers no handshake while it runs a method, and a threaded one
// refuses the handshake while it has no free worker.
func (f *fence) isBusy(err error) bool {
	if code, isRefused := errcode.OfRefusal(err); isRefused {
		return code == errcode.TooManyConnections
	}
	if refusal, isException := errors.AsType[*python.Exception](err); isException {
		return isOverload(refusal)
	}
	return f.accepts.Load() && errors.Is(err, context.DeadlineExceeded)
}

// isExcused takes the error of a ping, or of a call that did not run. It reports whether a callback that
// has been failing since a time must stay, because recent failures may have been this node's own. Only
// the goroutine that makes the attempts may call it.
func (f *fence) isExcused(err error, failingSince time.Time) bool {
	// A proxy also refuses a connection that would use up the node's reserve of files.
	if f.isUnchecked.Load() || evidence.Of(err) == evidence.NotTried {
		f.uncheckedAt = time.Now()
	}
	return time.Since(f.uncheckedAt) < callbackGracePeriod && time.Since(failingSince) < uncheckedGracePeriod
}

// leased reports whether the lease is valid.
func (f *fence) leased() bool {
	until := f.until.Load()
	return until != nil && time.Now().Before(*until)
}

// lease renews the lease, counted from the start of the read that confirmed the ownership.
func (f *fence) lease(at time.Time) {
	until := at.Add(ownerLease)
	f.until.Store(&until)
}

// dial returns a connection that rejects a call once the lease has expired. The process may have been
// paused between the check and the call, and another node may own the callback by now.
func (f *fence) dial(ctx context.Context, network, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout) // The handshake may get more time.
	defer cancel()
	conn, err := f.dials.Dial(ctx, network, address)
	f.accepts.Store(err == nil)
	f.isUnchecked.Store(mayBeOwnFault(ctx, f.dials, address, err))
	if err != nil {
		return nil, err
	}
	return &fencedConn{Conn: conn, fence: f}, nil
}

// mayBeOwnFault reports whether a dial has failed in a way that says nothing about the callback.
//
// DNS may fail for all names, or only for the name of a program that has ended.  So after such a
// failure the callback counts as gone if its last address accepts no connection.  No event goes to that
// address, because another subscriber may have it by now.
func mayBeOwnFault(ctx context.Context, dials *tcpdial.Recorder, name string, err error) bool {
	if evidence.Of(err) != evidence.Unresolved {
		return evidence.Of(err) == evidence.NotTried
	}
	last := dials.Address()
	if !last.IsValid() || ctx.Err() != nil {
		return true
	}
	conn, err := dials.Dial(tcpdial.WithAddress(ctx, last), "tcp", name)
	if err == nil {
		conn.Close()
		return true
	}
	return evidence.Of(err) == evidence.NotTried || evidence.Of(err) == evidence.Unresolved
}

type fencedConn struct {
	net.Conn
	fence     *fence
	isSending atomic.Bool // a message has begun, and its answer has not
}

// SyscallConn lets the proxy notice that the peer has closed the connection, or that its machine is gone.
func (c *fencedConn) SyscallConn() (syscall.RawConn, error) {
	if conn, ok := c.Conn.(syscall.Conn); ok {
		return conn.SyscallConn()
	}
	return nil, errors.ErrUnsupported
}

var errFenced = errors.New("events: the node may not be the callback's any more")

// Write checks the lease as late as possible. Only a pause between the check and the system call
// goes unnoticed. A message that has begun may end, since on a slow link a large one outlasts any lease.
func (c *fencedConn) Write(b []byte) (int, error) {
	if c.fence.inflight.Load() == 0 {
		return c.Conn.Write(b)
	}
	if !c.isSending.Load() && !c.fence.leased() {
		return 0, errFenced
	}
	c.isSending.Store(true)
	return c.Conn.Write(b)
}

func (c *fencedConn) Read(b []byte) (int, error) {
	c.isSending.Store(false)
	return c.Conn.Read(b)
}
