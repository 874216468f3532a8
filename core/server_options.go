package core

import (
	"context"
	"crypto/tls"
	"log/slog"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// DaemonOptions set up a [Daemon]; the zero value is useful.
type DaemonOptions struct {
	// Advertise is the host:port in the URIs that the daemon hands out; a host alone keeps the
	// listener's port.  Empty means the listener's own address, which must then not be an
	// unspecified one (0.0.0.0 means nothing to others).
	Advertise string
	// MaxMessageBytes bounds a request, annotations included, compressed or not.  Zero means 64
	// MiB.  The client of a larger one gets a [python.MessageTooLargeError] with both sizes, and
	// the method does not run.
	MaxMessageBytes int
	// MaxConnections refuses further clients with Pyro's "no free workers, increase server
	// threadpool size".  Zero means 10,000.  Beyond it there is room for an eighth more, for
	// clients that have fewer connections than the average.  So one client cannot lock out the
	// others.
	MaxConnections int
	// MaxConnectionsPerClient refuses further connections of one client in the same way.  A client
	// is its principal if ValidateHandshake told one, or else the common name of its certificate,
	// or else its host (of an IPv6 address the first 64 bits).  Zero means as many as
	// MaxConnections.
	MaxConnectionsPerClient int
	// MaxRate is how many calls a second a client may make.  What it sends beyond that is read
	// later.  Zero means any number.  With or without it, a daemon that has more to do than it can
	// serves all clients alike, however many connections each of them has.
	MaxRate int
	// MaxMemoryPerClient is how many bytes the large requests of a client (32 KiB and more) may
	// take together, from when they are read until their methods end.  Further ones are read later.
	// Zero means 512 MiB.  One request alone may always have MaxMessageBytes.
	MaxMemoryPerClient int
	// MaxCallsPerClient is how many calls of a client may run at once on connections that calls
	// share, as those of Go programs do.  Further ones wait.  Zero means 16,384.
	MaxCallsPerClient int
	// Compress makes replies of more than 100 bytes go by zlib where that makes them shorter, as
	// Pyro5 with COMPRESSION.  Requests are understood either way.
	Compress bool
	// MaxOneway bounds the oneway calls that run at once; beyond it the connection waits.  Zero
	// means 1,000.  As with MaxConnections, there is some room more for clients that have few.
	MaxOneway int
	// HandshakeTimeout is how long a new client may take until it is accepted: TLS, its CONNECT
	// message and ValidateHandshake.  Zero means 10 s.
	HandshakeTimeout time.Duration
	// IdleTimeout closes a connection that sends nothing for this time.  Zero means never, as in
	// Pyro5.
	IdleTimeout time.Duration
	// DrainTimeout is how long Shutdown leaves idle connections open, so that requests already on
	// their way are answered rather than cut off.  Zero means 250 ms.
	DrainTimeout time.Duration
	// ValidateHandshake sees what the client sent; the value it returns goes back to the client,
	// its error refuses the client with that text.  ctx has a [CallInfo] and ends with
	// HandshakeTimeout.  Package core/auth has validators.  Nil answers "hello".
	ValidateHandshake func(ctx context.Context, handshake any) (any, error)
	// Forward is asked when a client wants to call an object that is not registered here, and
	// returns who passes its calls on to another server (package failover has a Router).  Its error
	// refuses the client.  Nil refuses them as Pyro5 does, with "unknown object".
	Forward func(ctx context.Context, v *Visitor) (Forwarder, error)
	// ClientGone is told of the end of a connection whose handshake had succeeded; its streams and
	// session have ended by then.
	ClientGone func(c ClientInfo)
	// ReplyAnnotations returns annotations for each reply; those that the method sets come first.
	ReplyAnnotations func(ctx context.Context) Annotations
	// CallFailed is told of each error of a method, also of those whose caller does not wait.
	CallFailed func(ctx context.Context, err error)
	// Housekeeping is called every HousekeepingInterval while the daemon is served; zero means 2 s,
	// as in Pyro5.
	Housekeeping         func(ctx context.Context)
	HousekeepingInterval time.Duration
	// TLS makes clients connect by TLS 1.2 or later.  It needs a certificate; ClientAuth and
	// ClientCAs ask clients for theirs. Server of a certs.Files follows files that change.  Nil
	// means plain connections.
	TLS *tls.Config
	// TLSOptional also takes clients without TLS, which then need no certificate: for the time in
	// which clients change over one by one.  The log names the host of each, once, and Observer
	// hears of their connections ([ConnPlainOpened]).
	TLSOptional bool
	// Methods and attributes that are iterators (iter.Seq, iter.Seq2) are item streams for callers
	// (Pyro5 docs, "Item streaming"). An iterator runs only while an item is asked for; it stops,
	// and the context of its method ends, when the client closes the stream or is gone.
	//
	// StreamLifetime is the age at which item streams end.  Zero means never, as in Pyro5.
	StreamLifetime time.Duration
	// StreamLinger is how long an item stream outlives the connection that used it last: a client
	// that connects again may go on with it. Zero means 30 s, as in Pyro5; negative means not at
	// all.
	StreamLinger time.Duration
	// MaxStreams bounds the item streams; beyond it methods that return an iterator fail.  Zero
	// means 10,000.
	MaxStreams int
	// NoStreams gives callers of methods that return an iterator an error.
	NoStreams bool
	// NoPyro4 refuses clients of Pyro4, which speak protocol 48, as Pyro5's daemons do.  Otherwise
	// they are served like those of Pyro5.
	NoPyro4 bool
	// HMACKey is the key that messages of protocol 48 have to be signed with, Pyro4's _pyroHmacKey.
	// It keeps nobody out who speaks protocol 502, which has no such thing: TLS and
	// ValidateHandshake are for all.  Nil means that they must not be signed.
	HMACKey []byte
	// Answers say where the answers of methods with the contract [expose.Once] are kept.
	Answers AnswerOptions
	// Formats are further serializers that clients may use, with protocol 502.  Their ids and names
	// must differ from each other, and from those of package python.
	Formats []python.Serializer
	// AcceptXML lets clients use the serializer "xml", which only programs of this project know.
	AcceptXML bool
	// AcceptPickle lets programs with Pyro4 use the serializers "pickle", "dill" and "cloudpickle"
	// for plain data, URIs and proxies.  Nothing of a message is run, and one with an object of
	// another class is refused with the name of that.  See docs/pyro4.md.
	AcceptPickle bool
	// SerpentBytesRepr makes bytes in serpent replies arrive in Python as bytes, not as a base64
	// dict.  The environment variable PYRO_SERPENT_BYTES_REPR turns it on too, as in Pyro5.
	SerpentBytesRepr bool
	// Logger gets errors that no caller sees; nil discards them.
	Logger *slog.Logger
	// Observer is told of calls and connections; nil costs nothing.
	Observer Observer
	// PollTime is how long the daemon polls a socket for the next request of a busy client before
	// it sleeps, on Linux and without TLS. That spares it being woken, which takes up to 40 µs on a
	// virtual machine, and takes a part of a processor meanwhile. At most half of the processors
	// poll at a time. A few waits in a row may be polled for four times as long, so that one delay
	// does not end polling. Zero means not at all; 50 µs is a good choice.
	PollTime time.Duration
}

// The defaults of [DaemonOptions].
const (
	defaultMaxRequestBytes  = 64 << 20
	defaultMaxConnections   = 10_000
	defaultMaxOneway        = 1_000
	defaultMaxMemory        = 512 << 20
	defaultMaxCalls         = 16 * maxCallsConn
	defaultHandshakeTimeout = 10 * time.Second
	defaultDrainTimeout     = 250 * time.Millisecond
	defaultHousekeeping     = 2 * time.Second
	defaultStreamLinger     = 30 * time.Second
	defaultMaxStreams       = 10_000
)

const (
	// messageTimeout is for each step of a message that a client began to send, or of a reply that
	// it does not take.
	messageTimeout = 30 * time.Second
	// maxConnectBytes bounds CONNECT, which comes from clients that nobody has approved of yet.
	maxConnectBytes = 1 << 20
	// maxRefusing is how many clients beyond MaxConnections are told so at once; others are just
	// hung up on.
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
