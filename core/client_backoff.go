package core

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

const (
	// The pause grows slowly and stays short.  It thus adds little to an outage, and a one-second
	// lease can still be renewed in time afterwards.
	firstConnectPause  = 5 * time.Millisecond
	connectPauseGrowth = 1.25
	maxConnectPause    = 500 * time.Millisecond

	maxExtendedTimeout   = 4 * time.Second
	connectFailureMemory = time.Minute
)

// ConnectBackoff remembers for each address that connecting has failed, on behalf of all proxies
// that have it as [ProxyOptions].Backoff.  The zero value is ready, and it is safe for concurrent use.
//
// Failures of DNS, TCP and TLS count for all objects at the address.  Those of Pyro's handshake count
// only for their object, which may be the only one that is down.
//
// After a failure the proxies do not dial the address for a random pause, which grows to half a
// second.  Calls that need a new connection meanwhile fail at once, with the last error.
//
// After a timeout the next handshake gets twice as long, up to 4 s, unless the proxy is known not to
// multiplex.  Its caller waits no longer than usual, and the connection then serves later calls.
type ConnectBackoff struct {
	mu      sync.Mutex
	failing map[connectScope]*connectFailure
}

// connectScope is what a failure to connect says something about.
type connectScope struct {
	address string
	object  string // empty for all objects at the address
}

func scopesOf(uri python.URI) (server, object connectScope) {
	_, address := uri.Address()
	return connectScope{address: address}, connectScope{address, uri.Object}
}

// latestFailureLocked returns the failure that applies to uri, or nil.  That of the address is always
// the later one, since reaching the handshake removes it.
func (b *ConnectBackoff) latestFailureLocked(uri python.URI) *connectFailure {
	server, object := scopesOf(uri)
	return cmp.Or(b.failing[server], b.failing[object])
}

type connectFailure struct {
	err             TransportError
	pause           time.Duration
	notBefore       time.Time     // the earliest time of the next attempt
	extendedTimeout time.Duration // timeout of the next handshake; 0 if the last did not time out
}

func (f *connectFailure) beginPause() {
	f.notBefore = time.Now().Add(f.pause - rand.N(f.pause/2))
}

// admit returns the last error of an object that may not be dialed yet.
func (b *ConnectBackoff) admit(uri python.URI) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	failure := b.latestFailureLocked(uri)
	if failure == nil {
		return nil
	}
	if time.Now().Before(failure.notBefore) {
		return new(failure.err)
	}
	failure.beginPause() // Otherwise all callers would dial when a pause ends.
	return nil
}

// record notes the result of an attempt that admit has allowed.
func (b *ConnectBackoff) record(uri python.URI, took time.Duration, err error) {
	saysNothingOfServer := errors.Is(err, context.Canceled) || errors.Is(err, ErrClosed)
	if saysNothingOfServer {
		return
	}
	timedOut := errors.Is(err, context.DeadlineExceeded)
	fault, isFault := errors.AsType[*TransportError](err)
	server, object := scopesOf(uri)

	b.mu.Lock()
	defer b.mu.Unlock()
	var failure *connectFailure
	switch {
	case isFault && fault.Op == opConnect:
		failure = b.failureLocked(server)
	case isFault && (timedOut || hungUp(err)):
		delete(b.failing, server)
		failure = b.failureLocked(object)
	default:
		delete(b.failing, server)
		delete(b.failing, object)
		return
	}
	failure.err = *fault
	failure.beginPause()
	failure.pause = min(time.Duration(float64(failure.pause)*connectPauseGrowth), maxConnectPause)
	failure.extendedTimeout = 0
	if timedOut {
		failure.extendedTimeout = min(2*took, maxExtendedTimeout)
	}
}

// failureLocked returns the record of a scope, which it adds if there is none.
func (b *ConnectBackoff) failureLocked(scope connectScope) *connectFailure {
	if b.failing == nil {
		b.failing = make(map[connectScope]*connectFailure)
	}
	if b.failing[scope] == nil {
		maps.DeleteFunc(b.failing, func(_ connectScope, old *connectFailure) bool {
			return time.Since(old.notBefore) > connectFailureMemory
		})
		b.failing[scope] = &connectFailure{pause: firstConnectPause}
	}
	return b.failing[scope]
}

// extendedHandshakeTimeout returns the extended timeout for the next handshake.  It is 0 unless the last
// handshake with the proxy's server timed out.
func (p *Proxy) extendedHandshakeTimeout() time.Duration {
	b := p.opts.Backoff
	if b == nil {
		return 0
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if failure := b.latestFailureLocked(p.URI()); failure != nil {
		return failure.extendedTimeout
	}
	return 0
}

// dialTimeoutKey is the context key of a timeout for the TCP connection alone.
type dialTimeoutKey struct{}

// muxedWithExtendedTimeout is like muxed, but the handshake continues in the background after the caller's
// timeout.  Aborting it would waste the work of an overloaded server, and waiting for it would keep
// the caller from trying other servers.
func (p *Proxy) muxedWithExtendedTimeout(ctx context.Context, timeout, extendedTimeout time.Duration) (*muxConn, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, errConnectTimeout)
	defer cancel()
	if err := p.lockConnect(ctx); err != nil {
		return nil, err
	}

	detached := WithConnectTimeout(context.WithoutCancel(ctx), max(timeout, extendedTimeout))
	// The dial keeps the short timeout.  TCP retransmits a lost SYN with exponential backoff, so a
	// longer dial would be slow to notice that the server is back.
	detached = context.WithValue(detached, dialTimeoutKey{}, timeout)
	var m *muxConn
	result := make(chan error, 1)
	go func() { // Proxy.Close ends this goroutine.
		defer p.unlockConnect()
		var err error
		m, err = p.connectMuxLocked(detached)
		result <- err
	}()

	select {
	case err := <-result:
		return m, err
	case <-ctx.Done():
		_, address := p.URI().Address()
		return nil, &TransportError{Endpoint: address, Op: opConnect, Err: contextError(ctx)}
	}
}
