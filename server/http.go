package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/gateway"
	"github.com/pyro-cluster/pyro-cluster/internal/node/authz"
	"github.com/pyro-cluster/pyro-cluster/internal/node/console"
	"github.com/pyro-cluster/pyro-cluster/internal/node/introspect"
	"github.com/pyro-cluster/pyro-cluster/internal/node/webauth"
	"github.com/pyro-cluster/pyro-cluster/internal/node/webui"
)

// serveHTTP serves the HTTP port until the caller closes the server.
func (n *Node) serveHTTP(group *services) *http.Server {
	server := &http.Server{
		Handler:           n.httpAuth.Handler(n.routes()),
		ReadHeaderTimeout: 5 * time.Second,
		IdleTimeout:       time.Minute,
		ErrorLog:          slog.NewLogLogger(n.log.Handler(), slog.LevelDebug),
	}
	group.Go(func() {
		if err := server.Serve(n.http); !errors.Is(err, http.ErrServerClosed) {
			group.cancel(fmt.Errorf("serve HTTP: %w", err))
		}
	})
	return server
}

// routes returns everything that the HTTP port serves.  A route requires authentication unless it
// is marked public.  TestAccess fails for a route that its table lacks.
func (n *Node) routes() []webauth.Route {
	ui := http.HandlerFunc(n.serveWebUI)
	routes := []webauth.Route{
		// Probes and scrapes have no credentials.
		{Pattern: "GET /livez", Public: true, Handler: http.HandlerFunc(serveLiveness)},
		{Pattern: "GET /readyz", Public: true, Handler: http.HandlerFunc(n.serveReadiness)},
		{Pattern: "GET /metrics", Public: true, Handler: n.metricsHandler()},
		// The overview of the nodes and the sign-in pages are public.
		{Pattern: "GET /{$}", Public: true, Handler: ui},
		{Pattern: "GET /assets/", Public: true, Handler: ui},
		{Pattern: "GET /sign-in", Public: true, Handler: ui},
		{Pattern: "POST /sign-in", Public: true, Handler: ui},
		{Pattern: "POST /sign-out", Public: true, Handler: ui},
		{Pattern: "/", Handler: ui},
	}
	if n.cfg.HTTP.Gateway != nil {
		gateway := http.HandlerFunc(n.serveGateway)
		routes = append(routes,
			webauth.Route{Pattern: "OPTIONS /pyro/", Public: true, Handler: gateway}, // a CORS preflight has no credentials
			webauth.Route{Pattern: "/pyro/", Handler: gateway})
	}
	if profiler := n.cfg.HTTP.Profiler; profiler != nil {
		routes = append(routes, webauth.Route{Pattern: "GET /debug/pprof/", Handler: n.authorizeProfile(profiler)})
	}
	return routes
}

// serveLiveness never depends on the other nodes: restarting a node that lost its leader makes
// things worse.
func serveLiveness(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") }

func (n *Node) serveReadiness(w http.ResponseWriter, r *http.Request) {
	err := n.checkReady(r.Context())
	if err != nil {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	switch {
	case r.URL.Query().Has("verbose"):
		n.writeChecks(w, err)
	case err != nil:
		fmt.Fprintln(w, "not ready:", err)
	default:
		fmt.Fprintln(w, "ok")
	}
}

// writeChecks lists the parts of the readiness check, one per line.
func (n *Node) writeChecks(w http.ResponseWriter, err error) {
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

// authorizeProfile requires the admin permission, as the profiles in a support bundle do.  A cluster
// with neither credentials nor an ACL has no way to grant it to another machine, so there everybody
// may read profiles.
func (n *Node) authorizeProfile(next http.Handler) http.Handler {
	checkAdmin := n.aclKnown.CheckAdmin(n.guard)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		err := n.gatewayOptions().CheckHost(r)
		if err == nil && !n.isKnownToBeOpen(r.Context()) {
			// Other routes do not treat HTTP callers as local, because a browser may act for
			// another site.  It is safe here: such a site can change nothing, and cannot read the
			// response.
			c, _ := acl.CallerFrom(r.Context())
			c.Local = c.Local || webauth.OverLoopback(r)
			err = checkAdmin(acl.WithCaller(r.Context(), c))
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusForbidden)
			return
		}
		n.auditOperation(r.Context(), "profile", n.ID(), "path="+r.URL.Path, nil)
		next.ServeHTTP(w, r)
	})
}

// initWebUI creates the web UI.  A node without an HTTP port has one too, which reports to the web UIs
// of the other nodes.
func (n *Node) initWebUI() (err error) {
	opts := webui.Options{
		Events: n.events.Servant(), Broker: n.events, Objects: n.conductor.Servant(), Traffic: n.metrics.traffic, Certificates: n.certificates,
		Ask: func(ctx context.Context, uri python.URI) (core.Metadata, *expose.Details, error) {
			return introspect.Object(ctx, uri, n.dial)
		},
		Replicated: n.conductor.Stats, Members: n.statsOf, Value: introspect.JSON, Stage: &n.stage, CheckDrain: n.checkDrain, Logger: n.log,
		Console: console.Options{Authorize: n.guard.Check, Allowed: n.guard.Allowed, Clients: n.clients, Conditions: n.monitor.Local, Outcomes: &n.outcomes},
	}
	opts.Console.Audit = n.auditOperation
	opts.Console.SurveyACL = n.surveyAll
	if a := n.httpAuth; a != nil {
		opts.Console.Who, opts.Console.SignIn, opts.Console.SignOut = a.Who, a.SignIn, a.SignOut
	}
	if n.saver != nil {
		opts.BackupEvery, opts.Backup = n.saver.Every, n.saver.Latest
	}
	n.ui, err = webui.New(opts)
	return err
}

// serveWebUI checks the Host header against DNS rebinding, then serves the web UI.
func (n *Node) serveWebUI(w http.ResponseWriter, r *http.Request) {
	if err := n.gatewayOptions().CheckHost(r); err != nil {
		http.Error(w, err.Error(), http.StatusForbidden)
		return
	}
	n.ui.ServeHTTP(w, r)
}

// gatewayOptions returns the gateway's options with the node's host names.  All routes that a browser
// can reach use their check of the Host header.
func (n *Node) gatewayOptions() gateway.Options {
	var opts gateway.Options
	if n.cfg.HTTP.Gateway != nil {
		opts = *n.cfg.HTTP.Gateway
	}
	machine, _ := os.Hostname() // the machine may have no name
	opts.Hosts = slices.Concat(opts.Hosts, []string{n.cfg.Host, n.uri.Host, machine})
	return opts
}

func (n *Node) openGateway(observer failover.Observer) error {
	if n.cfg.HTTP == nil || n.cfg.HTTP.Gateway == nil {
		return nil
	}
	opts := n.gatewayOptions()
	opts.Proxy, opts.Observer = n.dial, observer
	opts.Proxy.Intercept = n.spans.Call()
	opts.Authorize, opts.Allowed = authz.Authorize(n.guard), authz.Allowed(n.guard)
	opts.OnBehalf = n.vouch
	opts.MaxCrashes = cmp.Or(opts.MaxCrashes, n.cfg.MaxCrashes)
	opts.Logger = cmp.Or(opts.Logger, n.log)
	if limit := n.cfg.Limits.MaxMessageBytes; limit > 0 {
		opts.MaxResultBytes = min(cmp.Or(max(opts.MaxResultBytes, 0), maxClientBytes), limit)
	}
	g, err := gateway.New(n.names.Groups(), opts)
	n.gateway.Store(g)
	return err
}

func (n *Node) serveGateway(w http.ResponseWriter, r *http.Request) {
	g := n.gateway.Load()
	if g == nil {
		http.Error(w, "the node is starting", http.StatusServiceUnavailable)
		return
	}
	g.ServeHTTP(w, r)
}
