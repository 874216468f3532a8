package core

import (
	"context"
	"crypto/tls"
	"log/slog"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// DaemonOptions configure a [Daemon].  The zero value is useful.
type DaemonOptions struct {
	// Advertise is the host:port in the URIs that the daemon hands out.  A host alone keeps the
	// listener's port.  Empty means the listener's address, which must then not be a wildcard such
	// as 0.0.0.0.
	Advertise string
	// MaxMessageBytes limits a request with its annotations, before and after decompression.  Zero
	// means 64 MiB. A larger request gets a [python.MessageTooLargeError] with both sizes, and its
	// method does not run.
	MaxMessageBytes int
	// MaxConnections limits the open connections.  Further clients are refused with Pyro's "no free
	// workers, increase server threadpool size".  Zero means 10,000.  An eighth more is reserved
	// for clients with fewer connections than the average, so that one client cannot lock out the
	// others.
	MaxConnections int
	// MaxConnectionsPerClient limits the connections of one client in the same way.  A client is
	// identified by its principal if ValidateHandshake set one, else by its certificate's common
	// name, else by its host (the /64 of an IPv6 address).  Zero means MaxConnections.  Calls that come
	// through the router count as those of the node that forwarded them.
	MaxConnectionsPerClient int
	// MaxRate is the rate limit of a client, in calls a second.  Excess requests are delayed, not
	// rejected.  Zero means no limit.  Independently of it, an overloaded daemon serves clients by
	// fair queueing, however many connections each has.
	MaxRate int
	// MaxMemoryPerClient limits the total bytes of a client's large requests (32 KiB and more),
	// from when they are read until their methods return.  Further requests are delayed.  Zero
	// means 512 MiB. A single request may always have MaxMessageBytes.  A request counts in full
	// before its data has arrived, so a stalled upload can delay the client's others for 30 s.
	MaxMemoryPerClient int
	// MaxCallsPerClient limits a client's concurrent calls on multiplexed connections, such as
	// those of Go programs.  Requests for the next item of a stream count too.  Further calls are
	// refused as not executed.  As many oneway calls may be in flight besides, and further ones wait.
	// Zero means 16,384.  A method that calls its own server can deadlock at this or another limit, so
	// give such a call a timeout.
	MaxCallsPerClient int
	// CancelAbandoned ends the context of a method when its caller cancels the call or hangs up, and
	// when the method has returned.  A call that is still queued then does not run.  Without it, the
	// context ends only at the caller's deadline.
	//
	// Give background work [context.WithoutCancel].  A cancellation is delayed while the daemon does not
	// read from the connection, as when the client has reached MaxRate.
	//
	// It never applies to oneway calls, or to methods whose outcomes are kept for a retry: those with
	// the contract [expose.Once] or [expose.Numbered], such as the writes of replicated objects.  Nor
	// does it apply to the batches of an object that has such a method, or a oneway one.
	CancelAbandoned bool
	// Compress compresses replies of more than 100 bytes with zlib if that makes them shorter, as
	// Pyro5's COMPRESSION does.  Compressed requests are always accepted.
	Compress bool
	// MaxOneway limits the oneway calls that run concurrently.  At the limit, the connection waits.
	// Zero means 1,000.  As with MaxConnections, some more are reserved for clients that have few.
	MaxOneway int
	// HandshakeTimeout is how long a new client may take until it is accepted: TLS, its CONNECT
	// message and ValidateHandshake.  Zero means 10 s.
	HandshakeTimeout time.Duration
	// IdleTimeout closes a connection that sends nothing for this time.  Zero means never, as in
	// Pyro5.
	IdleTimeout time.Duration
	// DrainTimeout is how long Shutdown leaves idle connections open, so that requests in transit
	// are answered rather than cut off.  Zero means 250 ms.
	DrainTimeout time.Duration
	// ValidateHandshake authenticates a client by its handshake.  The client gets the returned
	// value, or is refused with the error's text. ctx has a [CallInfo] and ends after
	// HandshakeTimeout.  Package core/auth has validators.  Nil accepts every client with "hello".
	ValidateHandshake func(ctx context.Context, handshake any) (any, error)
	// Forward makes the daemon a reverse proxy.  It is called when a client asks for an object that
	// is not registered here, and returns the Forwarder for that client's calls (package failover
	// has a Router).  Its error refuses the client.  Nil refuses such clients with "unknown
	// object", as Pyro5 does.
	Forward func(ctx context.Context, v *Visitor) (Forwarder, error)
	// ClientGone is called when an accepted connection has ended, after its streams and session.
	ClientGone func(c ClientInfo)
	// ReplyAnnotations returns annotations for every reply.  Those that the method sets take
	// precedence.
	ReplyAnnotations func(ctx context.Context) Annotations
	// CallFailed is called with every error of a method, including those of oneway calls.
	CallFailed func(ctx context.Context, err error)
	// Housekeeping is called every HousekeepingInterval while the daemon is served; zero means 2 s,
	// as in Pyro5.
	Housekeeping         func(ctx context.Context)
	HousekeepingInterval time.Duration
	// TLS requires clients to use TLS 1.2 or later.  It needs a certificate; ClientAuth and
	// ClientCAs enable mTLS. Server of a certs.Files reloads certificates when their files change.
	// Nil means no TLS.
	TLS *tls.Config
	// TLSOptional also accepts clients without TLS, and so without a certificate, while clients
	// migrate one by one.  The host of each such client is logged once, and Observer gets
	// [ConnPlainOpened].
	//
	// Meanwhile Go clients and the router skip the members whose use of TLS differs from their own, but
	// a stock client's lookup may return such a member.
	TLSOptional bool
	// Methods and attributes that are iterators (iter.Seq, iter.Seq2) are item streams for callers
	// (Pyro5 docs, "Item streaming"). An iterator runs only while an item is asked for; it stops,
	// and the context of its method ends, when the client closes the stream or is gone.
	//
	// If a method's declared result is any, its context has the call's deadline until the stream begins.
	// A longer timeout that the method derives from it then never fires, so derive it inside the iterator.
	// The same applies to the New function of a factory.
	//
	// StreamLifetime is the age at which item streams end.  Zero means never, as in Pyro5.
	StreamLifetime time.Duration
	// StreamLinger is how long an item stream outlives the connection that used it last: a client
	// that connects again may go on with it. Zero means 30 s, as in Pyro5; negative means not at
	// all.  The streams of Plain proxies and of the Python package never linger, since those cannot go on.
	StreamLinger time.Duration
	// MaxStreams bounds the item streams; beyond it methods that return an iterator fail.  Zero
	// means 10,000.
	MaxStreams int
	// NoStreams makes methods that return an iterator fail.
	NoStreams bool
	// NoPyro4 refuses Pyro4 clients (protocol 48), as Pyro5's daemons do.  By default they are
	// served like Pyro5 clients.
	NoPyro4 bool
	// HMACKey is Pyro4's _pyroHmacKey, with which messages of protocol 48 must be signed.  Nil
	// means that they must be unsigned.  It does not restrict clients of protocol 502, which has no
	// signatures; use TLS and ValidateHandshake for all clients.
	HMACKey []byte
	// Answers configure the reply cache for methods with the contract [expose.Once].
	Answers AnswerOptions
	// Formats are custom serializers that clients may use, with protocol 502.  Their ids and names
	// must differ from each other, and from those of package python.
	Formats []python.Serializer
	// AcceptXML lets clients use the serializer "xml", which only programs of this project know.
	AcceptXML bool
	// AcceptPickle lets Pyro4 clients use the serializers "pickle", "dill" and "cloudpickle" for
	// plain data, URIs and proxies.  Nothing in a message is executed, and a message with an object
	// of any other class is rejected with that class's name.  See docs/pyro/compatibility.md#pyro4.
	AcceptPickle bool
	// SerpentBytesRepr makes bytes in serpent replies arrive in Python as bytes, not as a base64
	// dict.  The environment variable PYRO_SERPENT_BYTES_REPR turns it on too, as in Pyro5.
	SerpentBytesRepr bool
	// Logger gets errors that no caller sees, and the panics of methods at a bounded rate.  With nil,
	// panics go to [slog.Default], and the rest is discarded.
	Logger *slog.Logger
	// Observer is notified of calls and connections.  Nil costs nothing.
	Observer Observer
	// PollTime is how long the daemon busy-polls a socket for an active client's next request
	// before it sleeps.  It applies on Linux, without TLS. Polling saves a wake-up, up to 40 µs on
	// a virtual machine, and costs CPU time.  At most half of the processors poll at once.  A few
	// consecutive waits may poll four times as long, so that one delay does not turn polling off.
	//
	// Zero, the default, polls for 50 µs, but only while that makes the calls of a connection follow
	// each other faster.  It does not poll below 7,000 calls a second, or under a CPU quota.  A positive
	// time polls without these conditions, and a negative one disables polling.
	PollTime time.Duration
}

// The defaults of [DaemonOptions].
const (
	defaultMaxRequestBytes  = 64 << 20
	defaultMaxConnections   = 10_000
	defaultMaxOneway        = 1_000
	defaultMaxMemory        = 512 << 20
	defaultMaxCalls         = 16_384
	defaultHandshakeTimeout = 10 * time.Second
	defaultDrainTimeout     = 250 * time.Millisecond
	defaultHousekeeping     = 2 * time.Second
	defaultStreamLinger     = 30 * time.Second
	defaultMaxStreams       = 10_000
)

const (
	// messageTimeout limits each step of reading a message that has begun, or of writing a reply.
	messageTimeout = 30 * time.Second
	// maxConnectBytes limits CONNECT, which comes from unauthenticated clients.
	maxConnectBytes = 1 << 20
	// maxRefusing is how many clients beyond MaxConnections are told the reason at a time.  If more
	// connect, some are disconnected without one.
	maxRefusing = 64
	// daemonID is the id of the object that every daemon has.
	daemonID = "Pyro.Daemon"
)

func (o DaemonOptions) withDefaults() DaemonOptions {
	setDefault(&o.MaxMessageBytes, defaultMaxRequestBytes)
	setDefault(&o.MaxConnections, defaultMaxConnections)
	setDefault(&o.MaxOneway, defaultMaxOneway)
	setDefault(&o.MaxMemoryPerClient, defaultMaxMemory)
	setDefault(&o.MaxCallsPerClient, defaultMaxCalls)
	setDefault(&o.MaxStreams, defaultMaxStreams)
	if o.StreamLinger == 0 {
		o.StreamLinger = defaultStreamLinger
	}
	setDefault(&o.HandshakeTimeout, defaultHandshakeTimeout)
	setDefault(&o.DrainTimeout, defaultDrainTimeout)
	setDefault(&o.HousekeepingInterval, defaultHousekeeping)
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	return o
}

func setDefault[T int | time.Duration](v *T, def T) {
	if *v <= 0 {
		*v = def
	}
}
