package server

import (
	"context"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/cluster/backups"
	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/broker"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/gateway"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/outcomes"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/host"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/listener"
	"github.com/pyro-cluster/pyro-cluster/internal/node/audit"
	"github.com/pyro-cluster/pyro-cluster/internal/node/authn"
	"github.com/pyro-cluster/pyro-cluster/internal/node/authz"
	"github.com/pyro-cluster/pyro-cluster/internal/node/conductor"
	"github.com/pyro-cluster/pyro-cluster/internal/node/monitor"
	"github.com/pyro-cluster/pyro-cluster/internal/node/nodetrace"
	"github.com/pyro-cluster/pyro-cluster/internal/node/webauth"
	"github.com/pyro-cluster/pyro-cluster/internal/node/webui"
	"github.com/pyro-cluster/pyro-cluster/naming/nameserver"
)

// Node is one node of a cluster, with everything that it serves.  Its methods are safe for concurrent
// use.
type Node struct {
	// These are set by New.
	cfg        Config // defaults are filled in
	log        *slog.Logger
	policy     authn.Policy // credentials that clients must present
	members    memberStats
	outcomes   outcomes.Table // records of all services and consumer groups
	vouchers   *authn.Vouchers
	dial       core.ProxyOptions // options for connections to object servers
	listenTCP  func(ctx context.Context, address string) (net.Listener, error)
	daemon     *core.Daemon
	uri        python.URI     // advertised URI of the name server
	udp        net.PacketConn // nil if disabled
	http       net.Listener   // nil if disabled
	httpAuth   *webauth.Authenticator
	ui         *webui.Page
	metrics    *nodeMetrics
	monitor    *monitor.Monitor
	spans      *nodetrace.Node // nil without a TracerProvider
	events     *broker.Broker
	conductor  *conductor.Service
	aclKnown   authz.Known
	aclSettled chan struct{} // closed once the node has committed Config.ACL, or has found that it need not
	guard      *acl.Guard
	saver      *backups.Saver // nil without scheduled backups

	// These are set by Run, before the goroutines that use them start.
	audit        *audit.Log      // nil without an audit log
	auditChanges *audit.Follower // nil without an audit log
	aclRecord    *aclRecord
	names        *nameserver.Server
	router       *failover.Router

	raft     atomic.Pointer[cluster.Node]    // nil until it is open
	gateway  atomic.Pointer[gateway.Gateway] // nil until clients are served
	stage    atomic.Pointer[string]          // why the node is not ready; if empty, the cluster's state decides
	wasReady atomic.Bool                     // result of the latest readiness check

	claimed atomic.Bool        // set by Run or Close, whichever is first; that one closes done
	aborted context.Context    // ends when Close is called
	abort   context.CancelFunc // ends aborted
	done    chan struct{}      // closed when everything is released
	err     error              // result of Run; set before done is closed

	stateMu  sync.Mutex // serializes OnStateChange, and guards stopping
	stopping bool
}

// New validates cfg and binds the node's ports, except the Raft port.  It writes nothing to disk and
// serves nothing, so a port in use leaves no trace.  The caller must call [Node.Run] or [Node.Close].
//
// An error that a different configuration would avoid is a *[ConfigError].
func New(cfg Config) (*Node, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg = cfg.withDefaults()
	n := &Node{cfg: cfg, log: cfg.Logger, listenTCP: listener.TCP, done: make(chan struct{})}
	if cfg.Name != "" {
		n.log = n.log.With("name", cfg.Name)
	}
	n.aborted, n.abort = context.WithCancel(context.Background())
	n.policy = cfg.policy()
	n.vouchers = authn.NewVouchers()
	n.dial = core.ProxyOptions{TLSSource: cfg.DialTLS, TLSCommonName: cfg.DialTLSCommonName, MaxMessageBytes: cfg.Limits.MaxMessageBytes}
	if m := host.Of(cfg.DataDir); m != nil {
		n.listenTCP, n.dial.Dial = m.Listen, m.Dial
	}
	n.aclSettled = make(chan struct{})
	if cfg.ACL == "" {
		close(n.aclSettled)
	}
	n.aclKnown.CatchUp = n.awaitStart
	n.guard = acl.NewGuard(n.rules, acl.GuardOptions{Judged: n.judged, Ready: n.aclKnown.Check, Logger: n.log})
	n.events = broker.New(broker.Options{Proxy: n.dialUnlessTrial(), Guard: n.guard, OwnToken: n.ownToken, CountJobs: n.countJobs, Logger: n.log})
	n.conductor = conductor.New(conductor.Options{
		Proxy: n.dialUnlessTrial(), Guard: n.guard, Logger: n.log, PrimaryTimeout: cfg.PrimaryTimeout, Ready: n.checkReady, Caller: authn.Encode,
		OwnToken: n.ownToken, IsUnrestricted: n.isUnrestricted,
		Transfer: func(ctx context.Context, node string) error { return n.raft.Load().TransferLeadership(ctx, node) },

		SpreadClients: cfg.Limits.MaxRate > 0,
	})
	if b := cfg.Backup; b != nil {
		n.saver = &backups.Saver{Dir: b.Dir, Every: b.Interval, Keep: b.Keep, Logger: n.log}
	}
	n.setStage("starting")
	for _, step := range []func() error{n.initMetrics, n.initMonitor, n.listen, n.initWebUI} {
		if err := step(); err != nil {
			n.Close()
			return nil, err
		}
	}
	return n, nil
}

// Close stops the node at once, and returns when it has released its ports and its data directory.
// Unlike the end of Run's context it neither drains calls nor transfers leadership, so it looks like
// a crash to clients and peers.  Nothing that was committed is lost.
//
// Close may be called at any time, and more than once.  It returns nil: errors are reported by Run.
func (n *Node) Close() error {
	n.abort()
	if !n.claimed.Swap(true) {
		n.closeSockets()
		close(n.done)
	}
	<-n.done
	return nil
}

// Addr returns the advertised host:port for Pyro clients.
func (n *Node) Addr() string { return hostPort(n.uri.Host, n.uri.Port) }

// URI returns the advertised URI of the name server.
func (n *Node) URI() python.URI { return n.uri }

// HTTPAddr returns the advertised host:port of the HTTP port, or "" if there is none.
func (n *Node) HTTPAddr() string {
	if n.http == nil {
		return ""
	}
	return hostPort(n.uri.Host, portOf(n.http))
}

// RaftAddr returns the advertised host:port for [Config].Join of other nodes.  It is "" until the
// node has reached [StateServing].
func (n *Node) RaftAddr() string {
	if raft := n.raft.Load(); raft != nil {
		return raft.Address()
	}
	return ""
}

// ID returns the node's id, which is generated once and stored in the data directory.  It is "" until
// the node has reached [StateServing].
func (n *Node) ID() string {
	if raft := n.raft.Load(); raft != nil {
		return raft.ID()
	}
	return ""
}

// IsLeader reports whether the node believes that it is the Raft leader.  The answer can be stale at
// once, so it is no substitute for a lock.
func (n *Node) IsLeader() bool {
	raft := n.raft.Load()
	return raft != nil && n.aborted.Err() == nil && raft.IsLeader()
}
