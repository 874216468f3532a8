package nameserver

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/servedcall"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/tcpdial"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

// maxFlipped bounds the servers for which a probeClient remembers the TLS mode.
const maxFlipped = 10_000

// probeClient connects to servers for health checks.  A server counts as alive whether or not it
// uses TLS, so that a group can migrate one member at a time.
type probeClient struct {
	opts           core.ProxyOptions
	sawCertificate func(server python.URI, expires time.Time) // may be nil
	kept           keptConnections

	mu      sync.Mutex      // guards flipTLS
	flipTLS map[string]bool // keyed by host:port; the server last answered in the opposite TLS mode to opts
}

func newProbeClient(opts core.ProxyOptions) *probeClient {
	// Every Pyro server reads serpent, not every one has msgpack.
	opts.Serializer, opts.MaxMessageBytes = "serpent", 1<<20
	opts.ConnectAnnotations = core.Annotations{servedcall.ProbeAnnotation: {}}
	return &probeClient{opts: opts, flipTLS: map[string]bool{}}
}

// confirmation says what a server has answered about all the objects of its members.
type confirmation int

const (
	unconfirmed confirmation = iota // The probe tells only about the object that it connected to.
	confirmed                       // The server has all the objects.
	withdrawn                       // The server had confirmed them, and no longer does.
)

// check is one probe of a server that should have these objects.  It keeps the connection for as long
// as the server confirms them.  Otherwise it connects to uri anew, and the error is that of connect.
func (c *probeClient) check(ctx context.Context, uri python.URI, objects []string) (confirmation, error) {
	address := protocol.Location(uri)
	answer := unconfirmed
	kept := c.kept.get(address)
	if kept != nil {
		isConfirmed, err := kept.proxy.CheckHealth(ctx, objects...)
		if isConfirmed {
			c.renewIfDue(ctx, uri, address, kept)
			return confirmed, nil
		}
		c.kept.drop(address, kept)
		answer = withdrawn
		if errors.Is(err, context.DeadlineExceeded) {
			return answer, err // A single timeout is not a verdict, and the next probe reconnects.
		}
	}

	settings := c.tlsSettings()
	err := c.inEitherMode(ctx, uri, func(proxy *probeProxy) error {
		isConfirmed, err := proxy.CheckHealth(ctx, objects...)
		isKept := false
		if isConfirmed {
			answer = confirmed
			isKept = c.kept.add(address, &keptConnection{proxy: proxy, settings: settings})
		}
		if !isKept {
			_ = proxy.Close() // The result of the ping is all that matters.
		}
		return err
	})
	return answer, err
}

// renewIfDue keeps a connection for another term if a new one would show the same, which saves a TLS
// handshake.  Otherwise the next probe connects anew.
func (c *probeClient) renewIfDue(ctx context.Context, uri python.URI, address string, kept *keptConnection) {
	if !c.kept.isDue(kept) {
		return
	}
	isSame := kept.settings == c.tlsSettings() && kept.proxy.CheckRenewal(ctx)
	if !isSame || !c.kept.renew(address, kept) {
		c.kept.drop(address, kept)
	} else if expires := kept.proxy.expires.Load(); expires != nil {
		c.sawCertificate(uri, *expires)
	}
}

// tlsSettings returns the node's current TLS settings, or nil.
func (c *probeClient) tlsSettings() *tls.Config {
	if c.opts.TLSSource != nil {
		return c.opts.TLSSource()
	}
	return c.opts.TLS
}

// connect is a probe that does not keep its connection: it connects to the object and pings it.
func (c *probeClient) connect(ctx context.Context, uri python.URI) error {
	return c.inEitherMode(ctx, uri, func(proxy *probeProxy) error {
		defer func() { _ = proxy.Close() }()
		return proxy.Ping(ctx)
	})
}

// reach is a probe that a busy server passes too, because an accepted connection is enough.
func (c *probeClient) reach(ctx context.Context, uri python.URI) error {
	dial := c.opts.Dial
	if dial == nil {
		dial = tcpdial.Sequential
	}
	dialing, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	conn, err := dial(dialing, "tcp", protocol.Location(uri))
	if err == nil {
		_ = conn.Close() // Nothing was sent.
		return nil
	}
	if classifyProbe(err) != probeNoAnswer {
		return err
	}
	// Go's dialer may have spent all its time on one dead address of a host.  A proxy tries them all.
	connecting, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	return c.connect(connecting, uri)
}

// inEitherMode calls ping with a new proxy, which ping must close or keep.  After a possible TLS
// mismatch it retries in the other mode.  If both fail, the error is that of the configured mode.
func (c *probeClient) inEitherMode(ctx context.Context, uri python.URI, ping func(*probeProxy) error) error {
	try := func(flipTLS bool) error {
		err := ping(c.proxy(ctx, uri, flipTLS))
		c.observeExpired(uri, err)
		return err
	}
	other := c.isFlipped(uri)
	err := try(other)
	if !mayBeTLSMismatch(err) || ctx.Err() != nil {
		return err
	}
	second := try(!other)
	answered := !mayBeTLSMismatch(second)
	c.setFlipped(uri, answered && !other)
	if answered || other {
		return second
	}
	return err
}

// mayBeTLSMismatch reports whether a probe failed as it does when only one side uses TLS.  A Python
// server then hangs up, and a Go server gives the reason.
func mayBeTLSMismatch(err error) bool {
	return classifyProbe(err) == probeNoAnswer || errors.Is(err, core.ErrTLSRequired)
}

// observeExpired reports a certificate that has failed a probe because of its dates.  Such a
// handshake ends before observeCertificate sees it.
func (c *probeClient) observeExpired(uri python.URI, err error) {
	invalid, ok := errors.AsType[x509.CertificateInvalidError](err)
	if ok && invalid.Reason == x509.Expired && c.sawCertificate != nil {
		c.sawCertificate(uri, invalid.Cert.NotAfter)
	}
}

// registered asks a daemon for the ids of its objects.
func (c *probeClient) registered(ctx context.Context, daemon python.URI) (ids []string, err error) {
	proxy := c.proxy(ctx, daemon, c.isFlipped(daemon))
	defer func() { _ = proxy.Close() }()
	err = proxy.Call(ctx, "registered", &ids)
	return ids, err
}

type dialerKey struct{}

// withDialer makes the new connections of a probe use dial in place of the client's own dialer.
func withDialer(ctx context.Context, dial tcpdial.Func) context.Context {
	return context.WithValue(ctx, dialerKey{}, dial)
}

// probeProxy is a proxy that remembers when the certificate of its server expires.
type probeProxy struct {
	*core.Proxy
	expires atomic.Pointer[time.Time] // nil without TLS, or if nobody observes certificates
}

// proxy returns a proxy for one probe.  With flipTLS the server is not verified, so it gets no
// credentials.
func (c *probeClient) proxy(ctx context.Context, uri python.URI, flipTLS bool) *probeProxy {
	opts := c.opts
	if dial, ok := ctx.Value(dialerKey{}).(tcpdial.Func); ok {
		opts.Dial = dial
	}
	if flipTLS {
		plain := opts.TLS == nil && opts.TLSSource == nil
		opts.TLS, opts.TLSSource, opts.Handshake, opts.Credentials = nil, nil, nil, nil
		if plain {
			opts.TLS = &tls.Config{InsecureSkipVerify: true} // the node has no CA, and only checks liveness
		}
	}
	proxy := new(probeProxy)
	if c.sawCertificate != nil {
		observeCertificate(&opts, func(expires time.Time) {
			proxy.expires.Store(&expires)
			c.sawCertificate(uri, expires)
		})
	}
	proxy.Proxy = core.NewProxy(uri, opts)
	return proxy
}

// observeCertificate makes the connections of opts report the server's certificate, if they use TLS.
func observeCertificate(opts *core.ProxyOptions, saw func(expires time.Time)) {
	observed := func(config *tls.Config) *tls.Config {
		if config == nil {
			return nil
		}
		verify := config.VerifyConnection
		config = config.Clone()
		config.VerifyConnection = func(state tls.ConnectionState) error {
			saw(state.PeerCertificates[0].NotAfter)
			if verify == nil {
				return nil
			}
			return verify(state)
		}
		return config
	}
	opts.TLS = observed(opts.TLS)
	if source := opts.TLSSource; source != nil {
		opts.TLSSource = func() *tls.Config { return observed(source()) }
	}
}

func (c *probeClient) isFlipped(uri python.URI) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.flipTLS[protocol.Location(uri)]
}

func (c *probeClient) setFlipped(uri python.URI, other bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !other {
		delete(c.flipTLS, protocol.Location(uri))
		return
	}
	if len(c.flipTLS) >= maxFlipped { // most entries are for servers that left long ago
		clear(c.flipTLS)
	}
	c.flipTLS[protocol.Location(uri)] = true
}
