package nameserver

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/outcomes"
)

// Store holds the replicated state.  A node of package cluster implements it.
//
// If it also has the method NextAbout of cluster.Node, a write wakes only the long polls that it
// concerns.
type Store interface {
	// View does a linearizable read: the state has every write acknowledged before the call.
	View(ctx context.Context) (*fsm.View, error)
	// LeaseView, RecentView and ViewAt are for the other kinds of [Consistency].  ViewAt returns
	// the latest state if there is no such revision yet.
	LeaseView(ctx context.Context) (*fsm.View, error)
	RecentView(ctx context.Context, age time.Duration) (*fsm.View, error)
	ViewAt(ctx context.Context, revision uint64) (*fsm.View, error)
	// Apply commits a command and returns its result.  After an error the outcome is unknown.
	Apply(ctx context.Context, c fsm.Command) (fsm.Result, error)
	// Next waits until this node's state is past a revision, and returns it.
	Next(ctx context.Context, revision uint64) (*fsm.View, error)
	// Renew renews leases, and returns the ids of those that have ended.
	Renew(ctx context.Context, ids []string) (gone []string, err error)
	// TimeLeft returns the remaining TTL of a lease, or 0 if it has ended.
	TimeLeft(ctx context.Context, id string) (time.Duration, error)
}

// ServerOptions configure a [Server].
type ServerOptions struct {
	// Consistency is the level of lookups and lists for clients that choose none, such as stock
	// ones.
	Consistency Consistency
	URI         python.URI // URI of this node's name server, as clients reach it
	Events      python.URI // URI of this node's event broker; zero if nodes have none
	// Leader returns the leader's address for clients, or "" if this node leads.  Replies pass it
	// on, so that clients send their writes there.  Nil gives no such hint.
	Leader func() string
	// Guard enforces the ACL.  Nil allows everything.
	Guard Guard
	// Callers gets the failures of callers, for the cluster's status; nil discards them.  Its type is
	// internal, and package server sets it.
	Callers *outcomes.Callers
	// Proxy is for the connections on which members say which methods they have.
	Proxy core.ProxyOptions
	// Route lists prefixes of names.  A stock client that looks up such a name gets this node's
	// address, and the node proxies its calls ([failover.Router]).
	Route  []string
	Logger *slog.Logger // gets each change and its author at level info, rate-limited per client; nil discards
}

// Server is the name server of one node.  It has the interface of Pyro5's (Pyro5 docs, "Name
// Server"), and object groups.  Its state is in the [Store], except for its own entry, which each
// node synthesizes and nobody can change.
//
// The name of the event broker is synthesized too, unless somebody registers it: lookup returns this
// node's broker, and members returns the brokers of all nodes.  It is not counted or listed, and
// cannot be removed.
//
// Reads and writes are linearizable, unless a [Consistency] says otherwise.  When the store is
// unavailable the caller gets a ConnectionClosedError, which makes Pyro's clients reconnect,
// possibly to another node.  A NamingError is always authoritative.
type Server struct {
	store  Store
	uri    python.URI
	events python.URI
	route  routes
	guard  authorizer
	log    *slog.Logger

	changeLog   *changeLogger
	consistency Consistency
	leader      func() string // may be nil
	callers     outcomes.Callers
	pager       pager
	probes      *probeClient
	summaries   *groupSummaries // a pointer, or its cleanups would keep the server and its store alive
	warned      atomic.Int64    // Unix time of the last warning about a local address

	redirect     atomic.Pointer[python.URI] // the node that takes new clients in place of this one; nil until Redirect
	lastReferral atomic.Pointer[time.Time]  // see LastReferral; nil before the first one

	draining context.Context // canceled by Drain; not used for calls
	drain    context.CancelCauseFunc
}

// NewServer returns a name server whose state is in s.  Register its [Server.Servant] with a daemon
// to serve it.
func NewServer(s Store, opts ServerOptions) *Server {
	log := loggerOr(opts.Logger)
	draining, drain := context.WithCancelCause(context.Background())
	if opts.Guard == nil {
		opts.Guard = openGuard{}
	}
	if opts.Callers == nil {
		opts.Callers = &nobodyListens
	}
	return &Server{
		store: s, uri: opts.URI, events: opts.Events, route: opts.Route, guard: authorizer{opts.Guard}, log: log, changeLog: newChangeLogger(log), consistency: opts.Consistency, leader: opts.Leader,
		pager: pager{pageBytes: pageBytes}, draining: draining, drain: drain, callers: *opts.Callers, summaries: new(groupSummaries),
		probes: newProbeClient(opts.Proxy),
	}
}

func loggerOr(l *slog.Logger) *slog.Logger {
	if l == nil {
		return slog.New(slog.DiscardHandler)
	}
	return l
}

// errDraining ends long polls when the node shuts down.
var errDraining = errors.New("the node stops")

// Drain ends all long polls, so that their clients move to another node.
func (s *Server) Drain() { s.drain(errDraining) }

// maxWait bounds a long poll.
const maxWait = 30 * time.Second

// waiting returns the context of a long poll.  It ends after d, at most maxWait, or on Drain.
func (s *Server) waiting(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(ctx, min(d, maxWait))
	stop := context.AfterFunc(s.draining, cancel)
	return ctx, func() { stop(); cancel() }
}
