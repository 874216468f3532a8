package gateway

import (
	"context"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/failover"
)

// DefaultExpose is the expression for names that Pyro5's gateway has, too.
const DefaultExpose = `http\.`

// AboutObject stands for a method in questions about an object: what it offers, and how that is
// called.
const AboutObject = "$meta"

// readAttribute is how Pyro calls reading an attribute.
const readAttribute = "__getattr__"

// Options set up a [Gateway]; the zero value is useful.
type Options struct {
	// Expose says which objects can be called: a regular expression, as Python writes it, that has
	// to match the beginning of the name.  Empty means [DefaultExpose]; ".*" exposes all names.
	Expose string
	// Authorize decides about a request for an exposed object.  Its error refuses the request with
	// status 403 and the error's text.  ctx belongs to the request's.  The method is "__getattr__"
	// for an attribute, and [AboutObject] for questions about the object.  Nil allows everything.
	Authorize func(ctx context.Context, object, method string) error
	// Allowed reports whether Authorize would accept a request, without its side effects, such as an
	// audit log entry.  The gateway uses it to filter lists, and to refuse a request before it looks
	// the object up.  Nil uses Authorize.
	Allowed func(ctx context.Context, object, method string) bool
	// CheckKey reports whether a request has the right key, which is in the header
	// X-Pyro-Gateway-Key or the parameter $key.  Nil asks for no key.  The page at /pyro/ needs
	// none.
	CheckKey func(key string) bool
	// Origins lists the web sites whose pages may call objects, such as "https://bank.example.org".
	// "*" stands for all sites.  Pages that the gateway's own address serves always may, and so may
	// programs that are no browsers.
	Origins []string
	// Hosts are names of this machine beside localhost.  A request that arrives on a loopback
	// address must have one of them, or an address, as its host: the page of another site may have
	// pointed its own name to this machine (DNS rebinding).
	Hosts []string
	// Timeout bounds a call.  Clients can ask for less.  Zero means a minute.
	Timeout time.Duration
	// ReachTimeout is how long a call looks for a server that takes it.  Zero means 5 s.
	ReachTimeout time.Duration
	// MaxBodyBytes bounds the body of a request.  Zero means 4 MiB.
	MaxBodyBytes int64
	// MaxResultBytes bounds a result, and each item of a stream.  Zero means 64 MiB.
	MaxResultBytes int
	// MaxRequests bounds the requests under way; further ones get status 503.  Zero means 1000.
	MaxRequests int
	// Proxy are the options for connections to the servers of objects.  The serializer is always
	// JSON, and IsolateCalls is always set.
	Proxy core.ProxyOptions
	// Observer is told of calls; nil costs nothing.
	Observer failover.Observer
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
