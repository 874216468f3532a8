package core

import (
	"context"
	"crypto/tls"
	"net"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// ProxyOptions set up a [Proxy]; the zero value is useful.
type ProxyOptions struct {
	// Serializer is "serpent", "marshal", "json" or "msgpack".  Empty means msgpack, or serpent
	// with a server that hangs up on msgpack in the handshake (a Python without that package), and
	// with protocol 48.  "xml" is for daemons of this project with AcceptXML.
	Serializer string
	// Formats are further serializers that Serializer can name, for servers that have them too
	// ([DaemonOptions].Formats).  Their ids and names must differ from those of package python.
	Formats []python.Serializer
	// SerpentBytesRepr makes bytes in serpent requests arrive in Python as bytes, not as a base64
	// dict.  The environment variable PYRO_SERPENT_BYTES_REPR turns it on too, as in Pyro5.
	SerpentBytesRepr bool
	// Resolver is asked at every connect for a URI that is not PYRO; without one such a URI is an
	// error.
	Resolver Resolver
	// Handshake is sent in CONNECT; nil means "hello", as in Pyro5.  It goes along when the proxy
	// is passed to others, as in Pyro5.
	Handshake any
	// Credentials, when not nil, makes what is sent in place of Handshake, for each connection
	// anew: tokens age.  It stays here when the proxy is passed to others.
	Credentials func(ctx context.Context) (any, error)
	// ValidateHandshake sees the server's answer to Handshake; its error fails the connect.
	ValidateHandshake func(response any) error
	// Compress makes requests of more than 100 bytes go by zlib where that makes them shorter, as
	// Pyro5 with COMPRESSION.  Replies are understood either way.
	Compress bool
	// MaxMessageBytes bounds a reply, annotations included, compressed or not.  Zero means 1 GiB,
	// as in Pyro5.  A larger one is an error of its call alone, whose method has run.
	MaxMessageBytes int
	// MaxConns bounds the connections in use, besides those that calls share; a call beyond it
	// waits until another has ended (a stream, until it is closed).  Zero means no bound: calls do
	// not wait for each other.
	MaxConns int
	// MaxIdle is how many idle connections are kept; zero means 8, or MaxConns if that is set.
	MaxIdle int
	// ConnectTimeout bounds how long the server may take until a connection is ready for calls:
	// dialing, TLS and handshake together.  Zero means 10 s; negative means no bound but the call's
	// context.  See also [WithConnectTimeout].
	ConnectTimeout time.Duration
	// SilenceTimeout is how long calls under way wait on a connection whose server answers neither
	// them nor PING.  Then they fail with [ErrSilent], and may have run.  Zero means a minute.
	// Python's servers do not answer PING during a call, so a call to them waits until its context
	// ends.
	SilenceTimeout time.Duration
	// Dial opens connections; nil means a net.Dialer with TCP_NODELAY and keep-alive, and for a
	// name whichever of its addresses answers first.  A Write that fails has to say how many bytes
	// it sent: after none at all the method counts as not executed.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// TLS makes the proxy connect by TLS 1.2 or later.  The server is verified as the host of the
	// URI, unless ServerName is set; over a unix socket it has to be.  Nil means plain connections.
	TLS *tls.Config
	// TLSSource, when not nil, is asked for the configuration of each connection in place of TLS
	// (Config of a [certs.Files]); nil from it means a plain connection.  What it returns is not
	// changed.
	TLSSource func() *tls.Config
	// TLSCommonName accepts a certificate without DNS names whose common name is the host, as
	// Python does.
	TLSCommonName bool
	// AwaitOneway lets Call wait for methods that the server marks as oneway, as it does for
	// others: such a call has run when Call returns, and calls made one after the other run in that
	// order, which Python's servers do not promise otherwise.
	AwaitOneway bool
	// Protocol is the version of Pyro's protocol: 502 is Pyro5's, 48 is Pyro4's.  Zero means 502,
	// or 48 with a server that answers in it.
	Protocol int
	// HMACKey signs messages of protocol 48, which is what it makes the proxy speak, and checks the
	// signatures of replies: Pyro4's _pyroHmacKey.
	HMACKey []byte
	// Daemon is one whose objects become proxies of them when they are arguments of Call, such as
	// callbacks.  Nil means that of the method, if the call's context is one of a served call.
	// Generated proxies take a [python.ProxyState].
	Daemon *Daemon
	// Plain speaks plain Pyro with every server: one call at a time on a connection.  Otherwise
	// many calls share one connection with servers that take that, which those of this project do
	// with msgpack.
	Plain bool
	// IsolateCalls keeps calls from sharing a session instance, for programs that call on behalf
	// of many users.  It implies Plain.  A connection is closed after one call, or at the end of
	// the call's stream, unless the server declares that the object has no session instances.
	// Servers of this project declare that; stock Pyro servers cannot.
	IsolateCalls bool
	// ConnectAnnotations go into the handshake of each connection.
	ConnectAnnotations Annotations
	// Observer is told of calls and connections.  Items of streams, pings and reading the metadata
	// are no calls.  Nil costs nothing.
	Observer Observer
	// Intercept, when not nil, is asked to make each call, for what concerns all of them (package
	// tracing makes spans).  It calls run once, with ctx or a context that is made of it, and
	// returns the error of run.  Items of streams, pings and reading the metadata are no calls.
	Intercept func(ctx context.Context, to python.URI, method string, run func(ctx context.Context) error) error
	// PollTime is how long a caller polls the socket for its reply before it sleeps, on Linux,
	// without TLS, and while it is the only one on a shared connection. That spares it being woken,
	// which takes up to 40 µs on a virtual machine, and takes a part of a processor meanwhile. A
	// few calls in a row may poll for four times as long, so that one delay does not end polling.
	// Zero means not at all; 50 µs is a good choice.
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

// closeTimeout is how long a peer may take for what was sent without waiting when a proxy is
// closed.
const closeTimeout = time.Second

// pingTimeout is how long a caller waits for the answer to PING before it takes another connection.
const pingTimeout = 500 * time.Millisecond
