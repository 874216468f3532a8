package main

import (
	"fmt"
	"net/http"
	"net/http/pprof"
	"net/netip"
	"os"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/internal/webauth"
)

// routes returns everything that the HTTP port serves.  A route requires authentication unless it
// is marked public.  TestAccess fails for a route that its table lacks.
func (n *node) routes() []webauth.Route {
	page := http.HandlerFunc(n.servePage)
	routes := []webauth.Route{
		// Probes and scrapes have no credentials.
		{Pattern: "GET /livez", Public: true, Handler: http.HandlerFunc(serveLiveness)},
		{Pattern: "GET /readyz", Public: true, Handler: http.HandlerFunc(n.serveReadiness)},
		{Pattern: "GET /metrics", Public: true, Handler: n.metricsHandler()},
		// The state of the nodes, and what signing in needs.
		{Pattern: "GET /{$}", Public: true, Handler: page},
		{Pattern: "GET /assets/", Public: true, Handler: page},
		{Pattern: "GET /sign-in", Public: true, Handler: page},
		{Pattern: "POST /sign-in", Public: true, Handler: page},
		{Pattern: "POST /sign-out", Public: true, Handler: page},
		{Pattern: "/", Handler: page},
	}
	if n.cfg.gateway != nil {
		gateway := http.HandlerFunc(n.serveGateway)
		routes = append(routes,
			webauth.Route{Pattern: "OPTIONS /pyro/", Public: true, Handler: gateway}, // a CORS preflight has no credentials
			webauth.Route{Pattern: "/pyro/", Handler: gateway})
	}
	if n.cfg.pprof {
		for pattern, handler := range map[string]http.HandlerFunc{
			"GET /debug/pprof/":        pprof.Index,
			"GET /debug/pprof/cmdline": serveCommandLine,
			"GET /debug/pprof/profile": pprof.Profile,
			"GET /debug/pprof/symbol":  pprof.Symbol,
			"GET /debug/pprof/trace":   pprof.Trace,
		} {
			routes = append(routes, webauth.Route{Pattern: pattern, Handler: n.authorizeProfile(handler)})
		}
	}
	return routes
}

// serveLiveness never depends on the other nodes: restarting a node that lost its leader makes
// things worse.
func serveLiveness(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") }

func (n *node) serveReadiness(w http.ResponseWriter, r *http.Request) {
	err := n.ready(r.Context())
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

// authorizeProfile requires the admin permission, as the profiles in a support bundle do.  A cluster
// with neither credentials nor an ACL has no way to grant it to another machine, so there --pprof
// alone decides.
func (n *node) authorizeProfile(next http.Handler) http.Handler {
	checkAdmin := n.known.CheckAdmin(n.guard)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		err := n.pagesOptions().CheckHost(r)
		if rules, _ := n.rules(); err == nil && (n.door.Closed() || rules != "") {
			// HTTP callers are not local elsewhere, because a browser may act for another site.
			// Here such a site can change nothing, and cannot read the response.
			c, _ := acl.CallerFrom(r.Context())
			peer, _ := netip.ParseAddrPort(r.RemoteAddr) // the zero value is not loopback
			c.Local = c.Local || peer.Addr().Unmap().IsLoopback()
			err = checkAdmin(acl.WithCaller(r.Context(), c))
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// serveCommandLine is [pprof.Cmdline] without the credentials in URLs.
func serveCommandLine(w http.ResponseWriter, _ *http.Request) {
	args := make([]string, len(os.Args))
	for i, arg := range os.Args {
		args[i] = arg
		if value, ok := strings.CutPrefix(arg, "--otlp="); ok {
			args[i] = "--otlp=" + redactURL(value)
		} else if i > 0 && os.Args[i-1] == "--otlp" {
			args[i] = redactURL(arg)
		}
	}
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	fmt.Fprint(w, strings.Join(args, "\x00"))
}

// auditUnauthenticated records a request that the HTTP port refused for lack of credentials.
func (n *node) auditUnauthenticated(r *http.Request) {
	const maxPath = 200 // the caller chooses it
	c, _ := acl.CallerFrom(r.Context())
	n.judged(c, "http", r.URL.Path[:min(len(r.URL.Path), maxPath)], acl.Decision{})
}
