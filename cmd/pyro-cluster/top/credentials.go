package top

import (
	"context"
	"net/http"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/auth"
)

// authenticated is an http.RoundTripper that presents the credentials of the Pyro port to the HTTP
// port of a node, which hides the names in its metrics from anonymous callers.
type authenticated struct {
	*http.Transport
	secret string // empty if there is none
	useTLS bool   // not derived from TLSClientConfig, which the Transport sets at its first request
}

// newAuthenticated returns nil if opts has no credentials.
func newAuthenticated(opts core.ProxyOptions) *authenticated {
	a := &authenticated{Transport: &http.Transport{}, secret: auth.SecretOf(opts.Handshake)} // no HTTP proxy, which would see the secret
	if opts.TLSSource != nil {
		a.TLSClientConfig, a.useTLS = opts.TLSSource(), true
	} else if a.secret == "" {
		return nil
	}
	return a
}

// RoundTrip implements http.RoundTripper.
func (a *authenticated) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	if a.useTLS {
		r.URL.Scheme = "https"
	}
	if a.secret != "" {
		r.Header.Set("Authorization", "Bearer "+a.secret)
	}
	return a.Transport.RoundTrip(r)
}

// scrape reads the metrics of a server.  Only nodes get the credentials.  A node that refuses them,
// for instance because it requires no secret yet, is scraped anonymously.
func (l *poller) scrape(ctx context.Context, s server) (*scraped, error) {
	if l.authenticated != nil && s.pyro != "" {
		c := &http.Client{Transport: l.authenticated, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
		if metrics, err := scrape(ctx, c, s.address); err == nil {
			return metrics, nil
		}
	}
	return scrape(ctx, l.http, s.address)
}
