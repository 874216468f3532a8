package core

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"sync"
	"time"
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
// After a failure the proxies do not dial the address for a random pause, which grows to half a
// second.  Calls that need a new connection meanwhile fail at once, with the last error.
//
// After a timeout the next handshake gets twice as long, up to 4 s, unless the proxy is known not to
// multiplex.  Its caller waits no longer than usual, and the connection then serves later calls.
type ConnectBackoff struct {
	mu      sync.Mutex
	failing map[string]*connectFailure // keyed by address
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

// admit returns the last error of an address that may not be dialed yet.
func (b *ConnectBackoff) admit(address string) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	failure := b.failing[address]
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
func (b *ConnectBackoff) record(address string, took time.Duration, err error) {
	saysNothingOfServer := errors.Is(err, context.Canceled) || errors.Is(err, ErrClosed)
	if saysNothingOfServer {
		return
	}
	timedOut := errors.Is(err, context.DeadlineExceeded)
	fault, isFault := errors.AsType[*TransportError](err)
	isUnreachable := isFault && (fault.Op == opConnect || timedOut || hungUp(err))

	b.mu.Lock()
	defer b.mu.Unlock()
	if !isUnreachable {
		delete(b.failing, address)
		return
	}
	failure := b.failureLocked(address)
	failure.err = *fault
	failure.beginPause()
	failure.pause = min(time.Duration(float64(failure.pause)*connectPauseGrowth), maxConnectPause)
	failure.extendedTimeout = 0
	if timedOut {
		failure.extendedTimeout = min(2*took, maxExtendedTimeout)
	}
}

// failureLocked returns the record of an address, which it adds if there is none.
func (b *ConnectBackoff) failureLocked(address string) *connectFailure {
	if b.failing == nil {
		b.failing = make(map[string]*connectFailure)
	}
	if b.failing[address] == nil {
		maps.DeleteFunc(b.failing, func(_ string, old *connectFailure) bool {
			return time.Since(old.notBefore) > connectFailureMemory
		})
		b.failing[address] = &connectFailure{pause: firstConnectPause}
	}
	return b.failing[address]
}

// extendedHandshakeTimeout returns the extended timeout for the next handshake.  It is 0 unless the last
// handshake with the proxy's server timed out.
func (p *Proxy) extendedHandshakeTimeout() time.Duration {
	b := p.opts.Backoff
	if b == nil {
		return 0
	}
	_, address := p.URI().Address()
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.failing[address] == nil {
		return 0
	}
	return b.failing[address].extendedTimeout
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
