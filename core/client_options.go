package core

import (
	"context"
	"crypto/tls"
	"net"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// ProxyOptions configure a [Proxy].  The zero value is useful.
type ProxyOptions struct {
	// Serializer is "serpent", "marshal", "json" or "msgpack".  Empty means msgpack, with a
	// fallback to serpent for protocol 48 and for servers that lack msgpack. "xml" works with
	// daemons of this project that set AcceptXML.
	Serializer string
	// Formats are custom serializers that Serializer can name, for servers that have them too
	// ([DaemonOptions].Formats).  Their ids and names must differ from those of package python.
	// Their calls are neither multiplexed nor routed, and registered objects do not become proxies.
	Formats []python.Serializer
	// SerpentBytesRepr makes bytes in serpent requests arrive in Python as bytes, not as a base64
	// dict.  The environment variable PYRO_SERPENT_BYTES_REPR turns it on too, as in Pyro5.
	SerpentBytesRepr bool
	// Resolver resolves PYRONAME and PYROMETA URIs at every connect.  Without one, such a URI is an
	// error.
	Resolver Resolver
	// Handshake is sent in CONNECT; nil means "hello".  Unlike in Pyro5, it is left out when the
	// proxy is sent as a value.  To pass it on, send a [python.ProxyState].
	Handshake any
	// Credentials, if not nil, replaces Handshake.  It is called for each connection, so it can
	// return a fresh token.
	Credentials func(ctx context.Context) (any, error)
	// ServerToken, if not nil, is called for each connection.  Its result, unless empty, identifies
	// the client to a server that enforces the cluster's ACL; see naming.Client.ServerToken.
	ServerToken func(server python.URI) string
	// ValidateHandshake sees the server's answer to Handshake; its error fails the connect.
	ValidateHandshake func(response any) error
	// Compress compresses requests of more than 100 bytes with zlib if that makes them shorter, as
	// Pyro5's COMPRESSION does.  Compressed replies are always accepted.
	Compress bool
	// MaxMessageBytes limits a reply with its annotations, before and after decompression.  Zero
	// means 1 GiB, as in Pyro5.  A larger reply fails only its own call, whose method has run.
	MaxMessageBytes int
	// MaxConns limits the connections in use, not counting the multiplexed one.  A call beyond the
	// limit waits until another call has ended or a stream is closed.  Zero means no limit.  A group
	// proxy may open one more to each member, for its health checks.
	MaxConns int
	// MaxIdle is how many idle connections are kept; zero means 8, or MaxConns if that is set.
	// All but the one used last are closed after 15 s at most.  Proxies that set neither option
	// also share a limit of 32 such connections to each Python server.
	MaxIdle int
	// ConnectTimeout limits dialing, TLS and the handshake together.  Zero means 10 s; negative
	// means that only the call's context applies.  See also [WithConnectTimeout].
	ConnectTimeout time.Duration
	// Backoff spares a server that is down or overloaded.  With nil, each call that needs a
	// connection dials.  The clients of packages naming and events make their own for the nodes.
	Backoff *ConnectBackoff
	// SilenceTimeout is the keepalive timeout: how long calls in flight wait if the server answers
	// neither them nor PING. They then fail with [ErrSilent], and may have run.  Zero means a
	// minute.  Python's servers do not answer PING during a call, so a call to them waits until its
	// context ends.
	SilenceTimeout time.Duration
	// Dial opens connections.  Nil means a net.Dialer with TCP_NODELAY and TCP keepalive, which
	// takes the first address of a host name that answers.  A failed Write must report how many
	// bytes it sent: after zero bytes, the call counts as not executed.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// TLS enables TLS 1.2 or later.  The server's certificate is verified against the host of the
	// URI, unless ServerName is set, as it must be for a Unix socket.  Nil means no TLS.
	TLS *tls.Config
	// TLSSource, if not nil, replaces TLS and is called for each connection, so that certificates
	// can be rotated (see Config of [certs.Files]).  A nil result means no TLS. The proxy does not
	// modify the result.  A client of the nodes also calls it every few seconds, to notice a renewal.
	TLSSource func() *tls.Config
	// TLSCommonName accepts a certificate without DNS names whose common name is the host, as
	// Python does.
	TLSCommonName bool
	// AwaitOneway makes Call wait for methods that the server marks as oneway.  Such a call has
	// then run when Call returns, and consecutive calls run in order, which Python's servers do not
	// guarantee otherwise.
	AwaitOneway bool
	// Protocol is the version of Pyro's protocol: 502 is Pyro5's, 48 is Pyro4's.  Zero means 502,
	// or 48 with a server that answers in it.  Protocol 48 has no multiplexing, does not send the
	// deadline, and limits a message's annotations to 64 KiB.
	Protocol int
	// HMACKey is Pyro4's _pyroHmacKey.  It selects protocol 48, signs requests and verifies
	// replies.
	HMACKey []byte
	// Daemon enables autoproxying: its registered objects are sent as proxies when they are
	// arguments of Call, such as callbacks.  Nil means the daemon that serves the call's context,
	// if any.  Generated proxies take a [python.ProxyState] instead.
	Daemon *Daemon
	// Plain disables multiplexing: each connection carries one call at a time, as in plain Pyro.
	// Otherwise concurrent calls share one connection, if the server is of this project and the
	// serializer is msgpack.  The router relays such a connection without seeing its calls, so it
	// applies --max-crashes, and moves a call after [Unavailable], only for a Plain proxy.
	Plain bool
	// IsolateCalls keeps calls from sharing a session instance, for programs that call on behalf
	// of many users.  It implies Plain.  A connection is closed after one call, or at the end of
	// the call's stream, unless the server declares that the object has no session instances.
	// Servers of this project declare that; stock Pyro servers cannot.
	IsolateCalls bool
	// ConnectAnnotations go into the handshake of each connection.
	ConnectAnnotations Annotations
	// Observer is notified of calls and connections.  Stream items, pings and metadata requests do
	// not count as calls.  Nil costs nothing.
	Observer Observer
	// Intercept, if not nil, is an interceptor around each call; package tracing uses it for spans.
	// It must call run once, with ctx or a context derived from it, and return run's error.  Stream
	// items, pings and metadata requests are not intercepted.
	Intercept func(ctx context.Context, to python.URI, method string, run func(ctx context.Context) error) error
	// PollTime is how long a caller busy-polls the socket for its reply before it sleeps.  It
	// applies on Linux, without TLS, to a lone caller on a multiplexed connection.  Polling saves a
	// wake-up, up to 40 µs on a virtual machine, and costs CPU time.  A few consecutive calls may
	// poll four times as long, so that one delay does not turn polling off.
	//
	// Zero, the default, polls for 50 µs, but only while that makes the calls of the connection follow
	// each other faster.  It does not poll below 7,000 calls a second, or under a CPU quota.  A positive
	// time polls without these conditions, and a negative one disables polling.
	PollTime time.Duration
}

// The defaults of [ProxyOptions].
const (
	defaultMaxReplyBytes  = 1 << 30
	defaultMaxIdle        = 8
	defaultHandshake      = "hello"
	defaultConnectTimeout = 10 * time.Second
	defaultSilenceTimeout = time.Minute
)

// closeTimeout limits how long Close waits for the peer to accept buffered messages.
const closeTimeout = time.Second

// pingTimeout is how long a caller waits for the answer to PING before it takes another connection.
const pingTimeout = 500 * time.Millisecond
