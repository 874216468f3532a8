package console

import (
	"context"
	"crypto/rand"
	"io/fs"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/naming"
)

// New returns the web UI of a node.
func New(opts Options) *Page {
	if opts.Logger == nil {
		opts.Logger = slog.New(slog.DiscardHandler)
	}
	if opts.Members == nil {
		opts.Members = func(string) []naming.MemberStats { return nil }
	}
	if opts.Replicated == nil {
		opts.Replicated = func() map[string]ReplicatedStatus { return nil }
	}
	p := &Page{opts: opts, started: time.Now(), streams: make(chan struct{}, maxStreams)}
	p.outcomes.table = opts.Outcomes
	p.watch.sooner = make(chan struct{}, 1)
	p.survey.requests = make(chan chan struct{})
	rand.Read(p.tokens.key[:])
	mux := http.NewServeMux()
	for pattern, handler := range p.routes() {
		mux.HandleFunc(pattern, handler)
	}
	// CSRF protection that does not depend on the cookie's attributes.
	p.handler = http.NewCrossOriginProtection().Handler(mux)
	return p
}

func (p *Page) routes() map[string]http.HandlerFunc {
	return map[string]http.HandlerFunc{
		"GET /{$}":        p.showCluster,
		"GET /services":   p.showServices,
		"GET /locks":      p.showLocks,
		"GET /names":      p.showNames,
		"GET /name":       p.showName,
		"GET /events":     p.showTopics,
		"GET /topic":      p.showTopic,
		"GET /topic/live": p.followTopic,
		"GET /group":      p.showGroup,
		"GET /calls":      p.showCalls,
		"GET /change":     p.confirm,
		"POST /change":    p.change,
		"GET /sign-in":    p.showSignIn,
		"POST /sign-in":   p.signIn,
		"POST /sign-out":  p.signOut,
		"GET /assets/":    serveAsset,
		"/":               p.notFound,
	}
}

// Patterns returns the [http.ServeMux] patterns that the web UI serves, sorted.
func (p *Page) Patterns() []string { return slices.Sorted(maps.Keys(p.routes())) }

// policy is the Content-Security-Policy: a page may load resources only from this node.
const policy = "default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self'; connect-src 'self'; " +
	"form-action 'self'; frame-ancestors 'none'; base-uri 'none'"

// ServeHTTP implements http.Handler.
func (p *Page) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Content-Security-Policy", policy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("Cache-Control", "no-store") // pages are live, and specific to the user
	p.handler.ServeHTTP(w, r)
}

// Run polls the cluster and samples the traffic until ctx ends.  It returns when all its goroutines
// have ended.
func (p *Page) Run(ctx context.Context, n Node) {
	p.node.Store(&n)
	p.running.Go(func() { p.record(ctx) })
	p.running.Go(func() { p.outcomes.record(ctx) })
	p.running.Go(func() { p.keepDrained(ctx) })
	p.running.Go(func() { p.objects.run(ctx) })
	p.running.Go(func() { p.runSurveys(ctx) })
	p.pollLoop(ctx)
	p.running.Wait()
}

// serveAsset serves an embedded file.  Its URL contains its hash, so browsers may cache it for
// ever.
func serveAsset(w http.ResponseWriter, r *http.Request) {
	name := strings.TrimPrefix(r.URL.Path, "/assets/")
	if !fs.ValidPath(name) || name == "." {
		http.NotFound(w, r)
		return
	}
	w.Header().Set("Cache-Control", "public, max-age=31536000, immutable")
	http.ServeFileFS(w, r, assets, "assets/"+name)
}
