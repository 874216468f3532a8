package gateway

import (
	"context"
	"log/slog"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
)

// DefaultExpose is the default pattern of exposed names, the same as in Pyro5's gateway.
const DefaultExpose = `http\.`

// AboutObject takes the place of the method in authorizing requests for an object's metadata.
const AboutObject = "$meta"

// readAttribute is Pyro's method name for reading an attribute.
const readAttribute = "__getattr__"

// Options configure a [Gateway].  The zero value is useful.
type Options struct {
	// Expose selects the objects that can be called: a regular expression in Python's syntax that
	// must match the beginning of the name.  Empty means [DefaultExpose]; ".*" exposes all names.
	Expose string
	// Authorize authorizes a request for an exposed object.  An error refuses the request with
	// status 403 and the error's text.  ctx is derived from the request's.  The method is
	// "__getattr__" for an attribute, and [AboutObject] for the object's metadata.  Nil allows
	// everything.
	//
	// A [python.CommunicationError] with the outcome "not executed" says that no decision is possible
	// yet, and gives status 503.
	Authorize func(ctx context.Context, object, method string) error
	// Allowed reports whether Authorize would accept a request, without its side effects, such as an
	// audit log entry.  The gateway uses it to filter lists, and to refuse a request before it looks
	// the object up.  Nil uses Authorize.
	Allowed func(ctx context.Context, object, method string) bool
	// CheckKey validates the API key of a request, which is in the header X-Pyro-Gateway-Key or the
	// parameter $key.  Nil requires no key.  The index page at /pyro/ needs none.
	CheckKey func(key string) bool
	// Origins lists the origins that may call objects from a browser (CORS), such as
	// "https://bank.example.org". "*" allows all.  Pages of the gateway's own origin, and clients
	// that are not browsers, are always allowed.
	Origins []string
	// Hosts are this machine's names other than localhost.  A request that arrives on a loopback
	// address must have one of them, or an IP address, as its host.  That stops DNS rebinding, in
	// which another site points its own name at this machine.
	Hosts []string
	// Timeout bounds a call.  Clients can request less.  Zero means a minute.
	Timeout time.Duration
	// ReachTimeout is how long a call is retried while no server is reachable.  Zero means 5 s.
	ReachTimeout time.Duration
	// MaxCrashes is how many members one request may end, see [failover.Options].  Zero means no limit.
	MaxCrashes int
	// MaxBodyBytes bounds the body of a request.  Zero means 4 MiB.
	MaxBodyBytes int64
	// MaxResultBytes bounds a result, and each item of a stream.  Zero means 64 MiB.
	MaxResultBytes int
	// MaxRequests bounds the requests in flight; further ones get status 503.  Zero means 1000.
	MaxRequests int
	// Proxy are the options for connections to the servers of objects.  The serializer is always
	// JSON, and IsolateCalls is always set.
	Proxy core.ProxyOptions
	// OnBehalf, if not nil, returns a key for the client of a request, and the Proxy.ServerToken that
	// identifies it to servers.  Clients with different keys share no connections.
	OnBehalf func(ctx context.Context) (client string, token func(python.URI) string)
	// Observer is notified of calls.  It may be nil.
	Observer failover.Observer
	// Logger gets the tracebacks of exceptions, which clients do not get, and the warnings about failing
	// members and about calls that may crash them.  It may be nil.
	Logger *slog.Logger
}

func (o Options) withDefaults() Options {
	setDefault(&o.Expose, DefaultExpose)
	setDefault(&o.Timeout, time.Minute)
	setDefault(&o.ReachTimeout, 5*time.Second)
	setDefault(&o.MaxBodyBytes, 4<<20)
	setDefault(&o.MaxResultBytes, 64<<20)
	setDefault(&o.MaxRequests, 1000)
	return o
}

func setDefault[T comparable](value *T, otherwise T) {
	if *value == *new(T) {
		*value = otherwise
	}
}
