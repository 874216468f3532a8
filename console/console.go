package console

import (
	"context"
	"crypto/rand"
	"io/fs"
	"log/slog"
	"net/http"
	"strings"
	"time"
)

// New returns a page.
func New(opts Options) *Page {
	if opts.Logger == nil {
		opts.Logger = slog.New(slog.DiscardHandler)
	}
	p := &Page{opts: opts, started: time.Now(), streams: make(chan struct{}, maxStreams)}
	p.watch.sooner = make(chan struct{}, 1)
	rand.Read(p.tokens.key[:])
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", p.showCluster)
	mux.HandleFunc("GET /names", p.showNames)
	mux.HandleFunc("GET /name", p.showName)
	mux.HandleFunc("GET /events", p.showTopics)
	mux.HandleFunc("GET /topic", p.showTopic)
	mux.HandleFunc("GET /topic/live", p.followTopic)
	mux.HandleFunc("GET /calls", p.showCalls)
	mux.HandleFunc("GET /change", p.confirm)
	mux.HandleFunc("POST /change", p.change)
	mux.HandleFunc("GET /sign-in", p.showSignIn)
	mux.HandleFunc("POST /sign-in", p.signIn)
	mux.HandleFunc("POST /sign-out", p.signOut)
	mux.HandleFunc("GET /assets/", serveAsset)
	mux.HandleFunc("/", p.notFound)
	// Other sites cannot make a browser send a change, whatever the cookie says.
	p.handler = http.NewCrossOriginProtection().Handler(mux)
	return p
}

// policy lets a page load what comes from this node, and nothing else.
const policy = "default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self'; connect-src 'self'; " +
	"form-action 'self'; frame-ancestors 'none'; base-uri 'none'"

// ServeHTTP implements http.Handler.
func (p *Page) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Content-Security-Policy", policy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("Cache-Control", "no-store") // pages are about this moment, and about a person
	p.handler.ServeHTTP(w, r)
}

// Run looks at the cluster and counts calls until ctx ends.  When it returns, no goroutine of it is
// left.
func (p *Page) Run(ctx context.Context, n Node) {
	p.node.Store(&n)
	p.running.Go(func() { p.record(ctx) })
	p.running.Go(func() { p.stayOut(ctx) })
	p.running.Go(func() { p.objects.run(ctx) })
	p.lookAround(ctx)
	p.running.Wait()
}

// serveAsset serves a file with its hash in the address, which therefore never changes.
func serveAsset(w http.ResponseWriter, r *http.Request) {
	name := strings.TrimPrefix(r.URL.Path, "/assets/")
	if !fs.ValidPath(name) || name == "." {
		http.NotFound(w, r)
		return
	}
	w.Header().Set("Cache-Control", "public, max-age=31536000, immutable")
	http.ServeFileFS(w, r, assets, "assets/"+name)
}
