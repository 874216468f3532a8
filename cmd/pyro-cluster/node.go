package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/cluster/backups"
	"github.com/pyro-cluster/pyro-cluster/console"
	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/gateway"
	"github.com/pyro-cluster/pyro-cluster/internal/audit"
	"github.com/pyro-cluster/pyro-cluster/internal/authn"
	"github.com/pyro-cluster/pyro-cluster/internal/authz"
	"github.com/pyro-cluster/pyro-cluster/internal/introspect"
	"github.com/pyro-cluster/pyro-cluster/internal/listener"
	"github.com/pyro-cluster/pyro-cluster/internal/memory"
	"github.com/pyro-cluster/pyro-cluster/internal/nodetrace"
	"github.com/pyro-cluster/pyro-cluster/internal/openfiles"
	"github.com/pyro-cluster/pyro-cluster/internal/otlp"
	"github.com/pyro-cluster/pyro-cluster/internal/sdnotify"
	"github.com/pyro-cluster/pyro-cluster/internal/support"
	"github.com/pyro-cluster/pyro-cluster/internal/webauth"
	"github.com/pyro-cluster/pyro-cluster/internal/webui"
	metricsnode "github.com/pyro-cluster/pyro-cluster/metrics/node"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/replica/conductor"
)

const (
	drainTimeout    = 10 * time.Second       // for the calls under way when the node is told to stop
	farewell        = 500 * time.Millisecond // for clients that were just sent to the node
	handOverTimeout = 5 * time.Second        // for the transfer of leadership
	probeTimeout    = time.Second            // for one answer about readiness
	lookupTimeout   = 10 * time.Second       // for the names of --host and --join when the node starts
	startPoll       = 10 * time.Millisecond  // between looks until the node is ready for the first time
	readyPoll       = 500 * time.Millisecond // and afterwards
)

// nodeConfig describes a node.  Port and raftPort 0 pick a free one; udpPort and httpPort 0 leave
// that service out.
type nodeConfig struct {
	dataDir                           string
	name                              string // may be empty
	host                              string
	port, udpPort, raftPort, httpPort int
	advertise, raftAdvertise          string // host or host:port; empty means host and the port that is bound
	expect                            int
	join                              []string
	profile                           cluster.Profile
	tls                               func() *tls.Config               // between nodes; nil means plain TCP
	nodeURI                           string                           // in certificates of nodes
	tlsOptional                       bool                             // between nodes
	clients                           core.DaemonOptions               // TLS and limits
	authn                             authn.Policy                     // credentials that clients must present
	others                            core.ProxyOptions                // for members that are probed and callbacks
	certificates                      func() []metricsnode.Certificate // of which metrics tell when they expire; may be nil
	insecure                          bool
	pprof                             bool
	replaceDead                       time.Duration // see cluster.Options.ReplaceDead
	replaceDeadDryRun                 bool
	removeDead                        time.Duration      // see naming.Reaper; 0 keeps dead members
	autoclean                         time.Duration      // see naming.Cleaner; 0 keeps all names
	consistency                       naming.Consistency // for clients that choose none
	route                             []string           // see naming.ServerOptions
	noRouter                          bool               // pass no calls on to other servers
	gateway                           *gateway.Options   // nil means none
	auditLog                          string             // file; empty writes none
	backupDir                         string             // see backups.Saver; empty saves none
	backupEvery                       time.Duration
	backupKeep                        int
	backupNoEvents                    bool
	traces                            *otlp.Traces  // nil makes no spans
	support                           *support.Node // what it tells those who help with it
	log                               *slog.Logger
	service                           sdnotify.Service // which systemd may have started

	onServe func(python.URI) // called when clients are served; may be nil
	onReady func()           // called when the node is ready for the first time; may be nil
}

// node is one node of the cluster with all that it serves.  Its sockets are bound by [bindNode];
// run does the rest.
type node struct {
	cfg       nodeConfig
	daemon    *core.Daemon
	uri       python.URI     // of the name server, advertised
	udp       net.PacketConn // nil if off
	http      net.Listener   // nil if off
	door      *webauth.Door  // of http
	watch     *watch
	page      *webui.Page
	spans     *nodetrace.Node // nil if there are none
	events    *events.Broker
	conductor *conductor.Service
	known     authz.Known      // whether the node knows the rules
	guard     *acl.Guard       // says who may do what
	audit     *audit.Log       // nil if there is none; set before anything is served
	names     *naming.Server   // nil until clients are served
	router    *failover.Router // likewise
	saver     *backups.Saver   // nil without a directory for backups

	gateway atomic.Pointer[gateway.Gateway] // nil until clients are served

	raft    atomic.Pointer[cluster.Node] // nil until opened
	stage   atomic.Pointer[string]       // why the node is not ready, when that is not the cluster's doing
	inTouch atomic.Bool                  // was ready when last looked
}

// bindNode binds the sockets that clients use.  That comes before anything else, so that a port in
// use leaves no trace on disk and no half-started node behind.
func bindNode(cfg nodeConfig) (*node, error) {
	if cfg.name != "" {
		cfg.log = cfg.log.With("name", cfg.name)
	}
	n := &node{cfg: cfg}
	n.known.CatchUp = n.catchUp
	n.guard = acl.NewGuard(n.rules, acl.GuardOptions{Judged: n.judged, Ready: n.known.Check, Logger: cfg.log})
	n.events = events.NewBroker(events.BrokerOptions{Proxy: cfg.others, Guard: n.guard, Logger: cfg.log})
	n.conductor = conductor.New(conductor.Options{Proxy: cfg.others, Guard: n.guard, Logger: cfg.log})
	n.enter("starting")
	var err error
	if n.watch, err = newWatch(n.isReady, n.events, n.conductor); err != nil {
		return nil, err
	}
	if cfg.certificates != nil {
		if err := metricsnode.NewCertificates(n.watch.registry, cfg.certificates); err != nil {
			return nil, err
		}
	}
	if cfg.backupDir != "" {
		n.saver = &backups.Saver{Dir: cfg.backupDir, Every: cfg.backupEvery, Keep: cfg.backupKeep, Logger: cfg.log}
		if err := metricsnode.NewBackups(n.watch.registry, cfg.backupEvery, n.saver.Latest); err != nil {
			return nil, err
		}
	}
	if err := n.openMonitor(); err != nil {
		return nil, err
	}
	if err := n.bind(); err != nil {
		n.closeSockets()
		return nil, err
	}
	return n, nil
}

func (n *node) bind() error {
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	if err := n.cfg.checkReach(ctx); err != nil {
		return err
	}
	ln, err := listener.TCP(ctx, join(n.cfg.host, n.cfg.port))
	if err != nil {
		return bindError(err, "--port")
	}
	advertised := address(n.cfg.advertise, n.cfg.host, ln.Addr().(*net.TCPAddr).Port)
	opts := n.cfg.clients
	opts.ValidateHandshake = acl.Direct(n.cfg.authn.ValidateHandshake)
	opts.Advertise, opts.Logger, opts.Observer = advertised, n.cfg.log, n.watch.served
	files := openfiles.Keep()
	opts.MaxConnections = n.maxConnections(files)
	n.cfg.clients.MaxConnections = opts.MaxConnections
	opts.MaxCallsPerClient = cmp.Or(opts.MaxCallsPerClient, defaultMaxCalls)
	if !n.cfg.noRouter {
		opts.Forward = func(ctx context.Context, v *core.Visitor) (core.Forwarder, error) { return n.router.Forward(ctx, v) }
	}
	n.spans = nodetrace.New(n.cfg.traces.Provider(), n.cfg.host, ln.Addr().(*net.TCPAddr).Port)
	opts.Forward = n.spans.Forward(n.guard.Forward(n.cfg.authn.Forward(n.conductor.Forward(opts.Forward))))
	if n.daemon, err = core.NewDaemon(files.Listener(ln, openfiles.Client, n.cfg.log), opts); err != nil {
		return err
	}
	n.uri = n.daemon.URI(naming.ObjectID)
	n.door = webauth.New(webauth.Options{TLS: n.cfg.clients.TLS, Policy: n.cfg.authn, Refused: n.auditUnauthenticated, Port: n.cfg.httpPort, Logger: n.cfg.log})
	if n.page, err = webui.New(n.pageOptions()); err != nil {
		return err
	}
	if n.cfg.udpPort != 0 {
		if n.udp, err = listenBroadcasts(ctx, n.cfg.host, n.cfg.udpPort); err != nil {
			return bindError(err, "--udp-port")
		}
	}
	if n.cfg.httpPort != 0 {
		if n.http, err = listener.TCP(ctx, join(n.cfg.host, n.cfg.httpPort)); err != nil {
			return bindError(err, "--http-port")
		}
		n.http = n.door.Listen(files.Listener(n.http, openfiles.HTTP, n.cfg.log))
	}
	return nil
}

func (n *node) pageOptions() webui.Options {
	opts := webui.Options{
		Events: n.events.Servant(), Objects: n.conductor.Servant(), Traffic: n.watch.traffic, Certificates: n.cfg.certificates,
		Ask: func(ctx context.Context, uri python.URI) (core.Metadata, *expose.Details, error) {
			return introspect.Object(ctx, uri, n.cfg.others)
		},
		Value: introspect.JSON, Stage: &n.stage, Logger: n.cfg.log,
		Console: console.Options{Who: n.door.Who, SignIn: n.door.SignIn, SignOut: n.door.SignOut, Authorize: n.guard.Check, Allowed: n.guard.Allowed, Clients: n.clients},
	}
	opts.Console.Conditions = n.watch.monitor.Local
	if n.saver != nil {
		opts.BackupEvery, opts.Backup = n.cfg.backupEvery, n.saver.Latest
	}
	return opts
}

func (n *node) closeSockets() {
	if n.daemon != nil {
		n.daemon.Close()
	}
	if n.udp != nil {
		n.udp.Close()
	}
	if n.http != nil {
		n.http.Close()
	}
}

// run runs the node until ctx ends, which is a clean stop, or until it stops by itself, which is an
// error.  When it returns everything the node had is closed.
func (n *node) run(ctx context.Context) error {
	defer n.closeSockets()
	if n.cfg.auditLog != "" {
		var err error
		if n.audit, err = audit.Open(n.cfg.auditLog, n.cfg.log); errors.Is(err, cluster.ErrNewerVersion) {
			return err
		} else if err != nil {
			return &failure{exitFailed, err, "name a file that the node may write with --audit-log"}
		}
		defer n.audit.Close()
	}
	n.logStart()
	// What is served does not end with ctx but in the order that stop says.
	background, fail := context.WithCancelCause(context.WithoutCancel(ctx))
	var services sync.WaitGroup
	defer services.Wait()
	defer fail(nil)

	// HTTP comes first and goes last: a node that reads a long log, or that drains, is alive, and
	// says why it is not ready.
	server := n.serveHTTP(&services, fail)
	defer server.Close()

	loaded := memory.Loading()
	raft, err := cluster.Open(ctx, n.clusterOptions())
	loaded()
	if err != nil {
		if ctx.Err() != nil {
			return nil // told to stop before it had started
		}
		return dataError(bindError(err, "--raft-port"))
	}
	defer raft.Close()
	n.raft.Store(raft)
	n.watch.node.Follow(raft)

	// Clients come next: from now on a name server without a leader answers that it has none, and
	// they try another node.
	if err := n.serveClients(background, &services, fail); err != nil {
		return err
	}
	// Last what works by itself: it needs the store, and nobody waits for it.
	n.startBackground(background, &services, fail)
	n.enter("")

	select {
	case <-ctx.Done():
		n.cfg.log.Info("stopping", "reason", context.Cause(ctx))
	case <-background.Done():
	case <-raft.Done():
		fail(cmp.Or(dataError(raft.Err()), cluster.ErrStopped))
	}
	return errors.Join(context.Cause(background), n.stop(fail))
}

// logStart writes the first line of the log, from which everything can be found.
func (n *node) logStart() {
	attrs := []any{"version", programVersion(), "data-dir", n.cfg.dataDir, "clients", join(n.uri.Host, n.uri.Port)}
	if n.http != nil {
		attrs = append(attrs, "http", n.http.Addr().String())
	}
	n.cfg.log.Info("starting", append(attrs, "max-connections", n.cfg.clients.MaxConnections)...)
}

// stop ends the node in the reverse of the order in which it started.
func (n *node) stop(cancel context.CancelCauseFunc) error {
	// Not ready, before anything stops working: load balancers and those who broadcast for a node
	// turn to the others.
	n.enter("stopping")
	n.tell(n.cfg.service.Stopping())

	drain, done := context.WithTimeout(context.Background(), drainTimeout)
	defer done()
	left := n.sendAway(drain)

	// Subscribers go to other nodes while everything still works.
	n.events.Drain(drain)
	<-left

	// Calls that wait for a lock end, and wait at other nodes.
	n.names.Drain()
	n.conductor.Drain()

	// Clients next, while the registry still works: the calls under way get their answers, later
	// ones are told that they were not executed and go elsewhere.
	if err := n.daemon.Shutdown(drain); err != nil {
		n.cfg.log.Warn("calls were cut off", "error", err)
	}
	if g := n.gateway.Load(); g != nil {
		if err := g.Shutdown(drain); err != nil {
			n.cfg.log.Warn("calls by HTTP were cut off", "error", err)
		}
	}
	n.names.Flush()
	// The prober writes verdicts: it ends before what it writes to.
	cancel(nil)

	// Leadership goes to another node before raft stops, so that the cluster does not have to find
	// out by a time-out.
	hand, done := context.WithTimeout(context.Background(), handOverTimeout)
	defer done()
	if err := n.raft.Load().Shutdown(hand); err != nil {
		return fmt.Errorf("stop raft: %w", err)
	}
	return nil
}

// sendAway makes lookups of stock clients lead to another node, if one is ready.  The channel tells
// when those that were sent here before have connected: if nobody listened, they would see an
// error.
func (n *node) sendAway(ctx context.Context) <-chan time.Time {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	raft := n.raft.Load()
	if len(n.cfg.route) == 0 {
		return time.After(0) // lookups lead here for the names of --route only
	}
	for _, other := range raft.Health(ctx) {
		if uri, err := python.ParseURI("PYRO:" + naming.ObjectID + "@" + other.PyroAddress); err == nil && other.Ready && other.ID != raft.ID() {
			n.names.Redirect(uri)
			return time.After(farewell)
		}
	}
	return time.After(0)
}

// defaultMaxConnections is how many connections a node takes. Each event stream and each durable
// subscriber has one, and all of the latter have it to the node that leads.
const defaultMaxConnections = 30_000

// maxConnections returns --max-connections, or as many as the limit of open files allows.
func (n *node) maxConnections(files openfiles.Limit) int {
	wanted := cmp.Or(n.cfg.clients.MaxConnections, defaultMaxConnections)
	fitting := files.Connections(wanted)
	// Many systems allow fewer than the default, and few clusters need that many.
	if fitting < wanted && (wanted != defaultMaxConnections || fitting < 500) {
		n.cfg.log.Warn("the limit of open files (ulimit -n, LimitNOFILE) lowers --max-connections", "limit", int(files), "connections", fitting)
	}
	return fitting
}

// defaultMaxCalls is how many calls of a client run at once at a node: those of its subscribers
// wait for events most of the time.
const defaultMaxCalls = 2 * defaultMaxConnections

func (n *node) clusterOptions() cluster.Options {
	opts := cluster.Options{
		DataDir:     n.cfg.dataDir,
		Name:        n.cfg.name,
		Listen:      join(n.cfg.host, n.cfg.raftPort),
		PyroAddress: join(n.uri.Host, n.uri.Port),
		Version:     programVersion(),
		Expect:      n.cfg.expect,
		PollTime:    n.cfg.clients.PollTime,
		ReplaceDead: n.cfg.replaceDead, ReplaceDeadDryRun: n.cfg.replaceDeadDryRun,
		Join:        n.cfg.join,
		Profile:     n.cfg.profile,
		TLSSource:   n.cfg.tls,
		NodeURI:     n.cfg.nodeURI,
		TLSOptional: n.cfg.tlsOptional,
		Insecure:    n.cfg.insecure,
		Prepare:     naming.Prepare,
		Ready:       n.ready,
		Logger:      n.cfg.log,
		Observer:    n.watch.node.Observer(),
		Message:     n.page.Message(n.watch.monitor.Message(n.conductor.Message(n.events.Message))),
		Changes:     n.changed,
	}
	switch {
	case n.cfg.raftAdvertise != "":
		opts.Advertise = address(n.cfg.raftAdvertise, "", n.cfg.raftPort)
	case n.cfg.advertise != "":
		opts.Advertise = join(n.uri.Host, n.cfg.raftPort)
	}
	if n.http != nil {
		opts.HTTPAddress = join(n.uri.Host, n.cfg.httpPort)
	}
	return opts
}

// rules returns those of the cluster, as this node has applied them.
func (n *node) rules() (text string, revision uint64) {
	if raft := n.raft.Load(); raft != nil {
		if d, ok := raft.LocalView().Document(naming.RulesDocument); ok {
			return d.Text, d.Modified
		}
	}
	return "", 0
}

// catchUp returns when the node has applied what was committed before, at least once since its
// start.
func (n *node) catchUp(ctx context.Context) error {
	raft := n.raft.Load()
	if raft == nil {
		return errors.New("it reads its log")
	}
	_, err := raft.RecentView(ctx, math.MaxInt64)
	return err
}

// judged is told what callers were refused, and what administrators did.
func (n *node) judged(c acl.Caller, do acl.Action, name string, d acl.Decision) {
	if n.audit != nil {
		n.audit.Judged(c, do, name, d)
	}
}

// changed is told what each entry of the log has changed.
func (n *node) changed(changes []fsm.Change) {
	if n.audit != nil {
		n.audit.Changed(changes)
	}
	n.events.Changes(changes)
	if slices.ContainsFunc(changes, func(c fsm.Change) bool { return c.Kind == fsm.ChangeDocument || c.Kind == fsm.ChangeRestored }) {
		n.guard.Changed()
	}
}

// silence is how long a member of a group may answer nothing until the node has its calls go
// elsewhere; by default a second.
var silence = map[cluster.Profile]time.Duration{cluster.ProfileLAN: 300 * time.Millisecond, cluster.ProfileWAN: 3 * time.Second}

func (n *node) serveClients(ctx context.Context, services *sync.WaitGroup, fail context.CancelCauseFunc) error {
	raft := n.raft.Load()
	n.names = naming.NewServer(raft, naming.ServerOptions{URI: n.uri, Guard: n.guard, Leader: raft.LeaderAddress, Consistency: n.cfg.consistency, Events: n.daemon.URI(events.ObjectID), Route: n.cfg.route, Logger: n.cfg.log})
	routed := newRegisteredGroups(n.watch.routed, n.isRegistered)
	n.router = failover.NewRouter(n.names.Groups(), failover.Options{SilenceTimeout: silence[n.cfg.profile], Proxy: n.cfg.others, Observer: routed, Logger: n.cfg.log})
	if err := metricsnode.NewRouter(n.watch.registry, n.router.Clients); err != nil {
		return err
	}
	if err := n.openGateway(routed); err != nil {
		return err
	}
	adminServant := naming.AdminServant(n.names.Guarded(operator{admin{raft}, n}))
	adminServant.Methods = append(adminServant.Methods, naming.IdentifyMethod(n.cfg.authn.Identify))
	for id, servant := range map[string]*expose.Servant{
		naming.ObjectID:    n.names.Servant(),
		naming.AdminID:     adminServant,
		events.ObjectID:    n.events.Servant(),
		events.BusID:       n.events.Bus(),
		conductor.ObjectID: n.conductor.Servant(),
		support.ObjectID:   n.cfg.support.Servant(n.watch.registry, n.known.CheckAdmin(n.guard)),
	} {
		if _, err := n.daemon.Register(id, servant, expose.Options{Intercept: n.spans.Serve(id)}); err != nil {
			return err
		}
	}
	services.Go(func() {
		if err := n.daemon.Serve(context.WithoutCancel(ctx)); err != nil { // ended by Shutdown
			fail(fmt.Errorf("serve clients: %w", err))
		}
	})
	if n.cfg.onServe != nil {
		n.cfg.onServe(n.uri)
	}
	// To start does not mean to be ready: that takes a majority, which may be started later.
	n.tell(n.cfg.service.Ready("not ready: no leader yet"))
	return nil
}

// pagesOptions returns those of the gateway that are about web pages.
func (n *node) pagesOptions() gateway.Options {
	var opts gateway.Options
	if n.cfg.gateway != nil {
		opts = *n.cfg.gateway
	}
	machine, _ := os.Hostname() // it may have none
	opts.Hosts = []string{n.cfg.host, n.uri.Host, machine}
	return opts
}

// servePage answers with the page of the node, unless a page of another site asks that has pointed
// its own name to this machine.
func (n *node) servePage(w http.ResponseWriter, r *http.Request) {
	if err := n.pagesOptions().CheckHost(r); err != nil {
		http.Error(w, err.Error(), http.StatusForbidden)
		return
	}
	n.page.ServeHTTP(w, r)
}

// openGateway makes the gateway that serveGateway answers with.
func (n *node) openGateway(observer failover.Observer) error {
	if n.cfg.gateway == nil || n.http == nil {
		return nil
	}
	opts := n.pagesOptions()
	opts.Proxy, opts.Observer = n.cfg.others, observer
	opts.Proxy.Intercept = n.spans.Call()
	opts.Authorize, opts.Allowed = authz.Authorize(n.guard), authz.Allowed(n.guard)
	g, err := gateway.New(n.names.Groups(), opts)
	n.gateway.Store(g)
	return err
}

// serveGateway answers requests for objects.
func (n *node) serveGateway(w http.ResponseWriter, r *http.Request) {
	g := n.gateway.Load()
	if g == nil {
		http.Error(w, "the node is starting", http.StatusServiceUnavailable)
		return
	}
	g.ServeHTTP(w, r)
}

func (n *node) startBackground(ctx context.Context, services *sync.WaitGroup, fail context.CancelCauseFunc) {
	raft := n.raft.Load()
	services.Go(func() { n.lookReady(ctx) })
	services.Go(func() { memory.GiveBack(ctx) })
	services.Go(func() { n.page.Run(ctx, admin{raft}) })
	services.Go(func() { n.events.Run(ctx, raft) }) // its error is that ctx ended
	services.Go(func() { n.conductor.Run(ctx, raft) })
	services.Go(func() { n.watch.monitor.Run(ctx, raft) })
	services.Go(func() {
		prober := naming.Prober{Store: raft, Leader: raft, Proxy: n.cfg.others, Logger: n.cfg.log}
		if err := prober.Run(ctx); err != nil && ctx.Err() == nil {
			fail(fmt.Errorf("probe members: %w", err))
		}
	})
	services.Go(func() {
		reaper := naming.Reaper{Store: raft, Leader: raft, After: n.cfg.removeDead, Proxy: n.cfg.others, Logger: n.cfg.log}
		reaper.Run(ctx) // its error is that ctx ended
	})
	services.Go(func() {
		cleaner := naming.Cleaner{Store: raft, Leader: raft, Every: n.cfg.autoclean, Proxy: n.cfg.others, Logger: n.cfg.log}
		cleaner.Run(ctx) // its error is that ctx ended
	})
	if n.saver != nil {
		services.Go(func() {
			n.saver.Run(ctx, func(ctx context.Context) (*backups.Backup, error) { return backupOf(ctx, raft, !n.cfg.backupNoEvents) })
		})
	}
	if n.udp == nil {
		return
	}
	services.Go(func() {
		if err := naming.Respond(ctx, n.udp, n.uri, n.isReady); err != nil && ctx.Err() == nil {
			// The name server works without: programs that are told where it is do not need
			// broadcasts.
			n.cfg.log.Warn("broadcast lookups are not answered", "error", err)
		}
	})
}

// lookReady looks from time to time whether the node is ready, so that a datagram can be answered
// without asking the leader.
func (n *node) lookReady(ctx context.Context) {
	wait, before := startPoll, errors.New("starting")
	timer := time.NewTimer(0)
	defer timer.Stop()
	for seen := false; ; timer.Reset(wait) {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		}
		err := n.ready(ctx)
		n.inTouch.Store(err == nil)
		if (err == nil) != (before == nil) {
			n.logReadiness(err)
			before = err
		}
		if err == nil && !seen {
			seen, wait = true, readyPoll
			if n.cfg.onReady != nil {
				n.cfg.onReady()
			}
		}
	}
}

// tell logs that systemd could not be told something.  The node works without.
func (n *node) tell(err error) {
	if err != nil {
		n.cfg.log.Warn("the service manager was not told how the node is", "error", err)
	}
}

func (n *node) logReadiness(err error) {
	if err != nil {
		n.tell(n.cfg.service.Status("not ready: " + err.Error()))
		n.cfg.log.Info("not ready: clients are sent to other nodes", "reason", err)
		return
	}
	n.tell(n.cfg.service.Status("ready"))
	n.cfg.log.Info("ready: clients are served")
}

// enter says that the node is in a stage in which it is not ready; the empty one leaves the answer
// to the cluster.
func (n *node) enter(stage string) { n.stage.Store(&stage) }

// isReady reports whether the node was ready when last looked.
func (n *node) isReady() bool { return n.inTouch.Load() && *n.stage.Load() == "" }

// ready returns nil if the node is ready, else the reason.
func (n *node) ready(ctx context.Context) error {
	if stage := *n.stage.Load(); stage != "" {
		return errors.New(stage)
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if err := n.raft.Load().Ready(ctx); err != nil {
		return err
	}
	if !n.events.Running() {
		return errors.New("the event server is starting")
	}
	return nil
}

func (n *node) serveHTTP(services *sync.WaitGroup, fail context.CancelCauseFunc) *http.Server {
	server := &http.Server{
		Handler:           n.door.Handler(n.routes()),
		ReadHeaderTimeout: 5 * time.Second,
		IdleTimeout:       time.Minute,
		ErrorLog:          slog.NewLogLogger(n.cfg.log.Handler(), slog.LevelDebug),
	}
	if n.http != nil {
		services.Go(func() {
			if err := server.Serve(n.http); !errors.Is(err, http.ErrServerClosed) {
				fail(fmt.Errorf("serve HTTP: %w", err))
			}
		})
	}
	return server
}

// writeChecks lists what readiness consists of, a line each.
func (n *node) writeChecks(w http.ResponseWriter, err error) {
	if stage := *n.stage.Load(); stage != "" {
		fmt.Fprintf(w, "[-] serving: %s\n", stage)
		return
	}
	fmt.Fprintln(w, "[+] serving")
	if err != nil {
		fmt.Fprintf(w, "[-] cluster: %v\n", err)
		return
	}
	fmt.Fprintln(w, "[+] cluster: a leader is known, and what it had committed is applied")
}

// admin lets operators manage the cluster through the name server's clients.
type admin struct{ *cluster.Node }

func (a admin) Nodes(ctx context.Context) ([]naming.NodeInfo, error) {
	members, err := a.Members(ctx)
	if err != nil {
		return nil, err
	}
	infos := make([]naming.NodeInfo, len(members))
	for i, m := range members {
		infos[i] = nodeInfo(m)
	}
	return infos, nil
}

func nodeInfo(m cluster.Member) naming.NodeInfo {
	return naming.NodeInfo{
		ID: m.ID, Name: m.Name, PyroAddress: m.PyroAddress, RaftAddress: m.RaftAddress, HTTPAddress: m.HTTPAddress,
		Role: role(m), Version: m.Version,
	}
}

func (a admin) Health(ctx context.Context) (self string, nodes []naming.NodeHealth, err error) {
	for _, h := range a.Node.Health(ctx) {
		nodes = append(nodes, naming.NodeHealth{
			NodeInfo: nodeInfo(h.Member), Alive: h.Alive, Ready: h.Ready, Reason: h.Reason, Leader: h.Follows, Applied: h.Applied,
		})
	}
	return a.ID(), nodes, nil
}

func (a admin) TransferLeadership(ctx context.Context, to string) error {
	return adminError(a.Node.TransferLeadership(ctx, a.idOf(ctx, to)))
}

func (a admin) RemoveNode(ctx context.Context, id string) error {
	return adminError(a.RemoveMember(ctx, a.idOf(ctx, id)))
}

func (a admin) Backup(ctx context.Context, events bool) (io.WriterTo, error) {
	b, err := backupOf(ctx, a.Node, events)
	if err != nil {
		return nil, err
	}
	return b, nil
}

func backupOf(ctx context.Context, n *cluster.Node, events bool) (*backups.Backup, error) {
	if !events {
		v, err := n.View(ctx)
		return &backups.Backup{View: v, Saved: time.Now()}, err
	}
	held, err := cluster.Hold(ctx, n)
	if err != nil {
		return nil, err
	}
	return &backups.Backup{View: held.View, Saved: time.Now(), Events: held}, nil
}

// operator is an admin that knows the node's web page.
type operator struct {
	admin
	node *node
}

func (o operator) SignIn(ctx context.Context) (string, error) {
	if o.node.http == nil {
		return "", errors.New("this node has no HTTP port")
	}
	ticket, err := o.node.door.Ticket(ctx)
	if err != nil {
		return "", err
	}
	scheme := "http"
	if o.node.cfg.clients.TLS != nil {
		scheme = "https"
	}
	return fmt.Sprintf("%s://%s/sign-in?ticket=%s", scheme, join(o.node.uri.Host, o.node.cfg.httpPort), ticket), nil
}

// Conditions implements [naming.Diagnoser].
func (o operator) Conditions(ctx context.Context) ([]naming.Condition, []string) {
	return o.node.watch.monitor.Conditions(ctx)
}

func (o operator) Clients(context.Context) ([]naming.ClientInfo, error) { return o.node.clients(), nil }

// clients returns the connected clients.
func (n *node) clients() []naming.ClientInfo {
	clients := n.daemon.Clients()
	all := make([]naming.ClientInfo, len(clients))
	for i, c := range clients {
		all[i] = naming.ClientInfo(c)
	}
	return all
}

// idOf returns the id of the node that people call by its name.
func (a admin) idOf(ctx context.Context, node string) string {
	members, err := a.Members(ctx)
	if err != nil {
		return node // what is asked for finds out why
	}
	for _, m := range members {
		if m.Name == node && node != "" {
			return m.ID
		}
	}
	return node
}

// adminError translates what naming and its clients tell apart.
func adminError(err error) error {
	switch {
	case errors.Is(err, cluster.ErrUnknownNode):
		return naming.ErrUnknownNode
	case errors.Is(err, cluster.ErrNoLeader), errors.Is(err, cluster.ErrUnknownOutcome):
		return python.ConnectionClosedError.New("%v", err) // no answer, as without a node
	}
	return err
}

func role(m cluster.Member) string {
	switch {
	case m.Leader:
		return naming.RoleLeader
	case m.Voter:
		return "voter"
	}
	return "nonvoter"
}

// join returns host:port.
func join(host string, port int) string { return net.JoinHostPort(host, strconv.Itoa(port)) }

// address returns the host:port that others use: override, which may be a host alone, else host,
// with port where none is given.
func address(override, host string, port int) string {
	if override == "" {
		return join(host, port)
	}
	if _, _, err := net.SplitHostPort(override); err == nil {
		return override
	}
	return join(override, port)
}
