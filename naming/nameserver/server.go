package nameserver

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// Store keeps the registry.
type Store interface {
	// View returns a state that has every change acknowledged before the call (a linearizable
	// read).
	View(ctx context.Context) (*fsm.View, error)
	// LeaseView, RecentView and ViewAt are for the other kinds of [Consistency].  ViewAt returns
	// the latest state if there is no such revision yet.
	LeaseView(ctx context.Context) (*fsm.View, error)
	RecentView(ctx context.Context, age time.Duration) (*fsm.View, error)
	ViewAt(ctx context.Context, revision uint64) (*fsm.View, error)
	// Apply runs a command and returns its result once it cannot be lost.  On an error it may or
	// may not have run.
	Apply(ctx context.Context, c fsm.Command) (fsm.Result, error)
	// Next returns the state of this node as soon as it has a later revision than the given one.
	Next(ctx context.Context, revision uint64) (*fsm.View, error)
	// Renew renews leases, and returns the ids of those that have ended.
	Renew(ctx context.Context, ids []string) (gone []string, err error)
	// TimeLeft returns how long a lease lasts if nobody renews it, or 0 if it has ended.  The error
	// is [errors.ErrUnsupported] if the node that counts the time cannot tell it.
	TimeLeft(ctx context.Context, id string) (time.Duration, error)
}

// ServerOptions set up a [Server].
type ServerOptions struct {
	// Consistency is that of lookups and lists for clients that choose none, such as stock ones.
	Consistency Consistency
	URI         python.URI // of this node's name server, as others reach it
	Events      python.URI // of this node's event server; zero if nodes have none
	// Leader returns the address at which clients reach the node that leads, or "" if this node
	// does.  Clients that are told send their changes there.  Nil tells nobody.
	Leader func() string
	// Guard says who may look up, register and remove which names, who may lock, and who may
	// administer the cluster.  Nil allows everything.
	Guard Guard
	// Route are prefixes of names.  Stock clients that look such a name up are sent to this node,
	// whose daemon passes their calls on ([failover.Router]).
	Route  []string
	Logger *slog.Logger // gets every change with who made it, at level info, and a number in place of the lines of a client that changes much at once; nil discards it
}

// Server is the name server of one node: the interface of Pyro5's (Pyro5 docs, "Name Server") and
// object groups.  All of its state is in the [Store], but its own entry: that is made up by the
// node that answers, and cannot be changed.
//
// The name of the event server is made up too, while nobody has registered it: a lookup gives that
// of the node that answers, members gives those of all nodes.  It is no entry, so it is not counted
// or listed, and cannot be removed.
//
// Reads and writes are linearizable, unless [Consistency] says otherwise.  When the store cannot
// answer, the caller gets a ConnectionClosedError, upon which Pyro's clients drop the connection
// and so can go to another node; a NamingError is always the truth.
type Server struct {
	store  Store
	uri    python.URI
	events python.URI
	route  routes
	router atomic.Pointer[python.URI] // at the node that passes calls for these routes on
	guard  authorizer
	log    *slog.Logger

	changeLog   *changeLogger
	consistency Consistency
	leader      func() string // may be nil
	pager       pager
	warned      atomic.Int64 // the second of the last warning of a local address

	draining context.Context // ends with Drain; no call runs in it
	drain    context.CancelCauseFunc
}

// NewServer returns the name server of the node that s belongs to.
func NewServer(s Store, opts ServerOptions) *Server {
	log := loggerOr(opts.Logger)
	draining, drain := context.WithCancelCause(context.Background())
	if opts.Guard == nil {
		opts.Guard = openGuard{}
	}
	server := &Server{
		store: s, uri: opts.URI, events: opts.Events, route: opts.Route, guard: authorizer{opts.Guard}, log: log, changeLog: newChangeLogger(log), consistency: opts.Consistency, leader: opts.Leader,
		pager: pager{pageBytes: pageBytes}, draining: draining, drain: drain,
	}
	server.router.Store(&opts.URI)
	return server
}

func loggerOr(l *slog.Logger) *slog.Logger {
	if l == nil {
		return slog.New(slog.DiscardHandler)
	}
	return l
}

// errDraining ends the calls that wait, when the node is to stop.
var errDraining = errors.New("the node stops")

// Redirect makes lookups of the names of [ServerOptions].Route lead to another node, whose name
// server is at that URI.  It is for a node that is about to stop.
func (s *Server) Redirect(to python.URI) { s.router.Store(&to) }

// Drain makes calls that wait for something end, so that their callers go to another node.
func (s *Server) Drain() { s.drain(errDraining) }

// maxWait bounds how long a call waits for something.
const maxWait = 30 * time.Second

// waiting returns a context for a call that waits for something.  It ends after d, at most maxWait,
// and when the node is to stop.
func (s *Server) waiting(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(ctx, min(d, maxWait))
	stop := context.AfterFunc(s.draining, cancel)
	return ctx, func() { stop(); cancel() }
}
