package top

import (
	"context"
	"errors"
	"net/http"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/client/servertoken"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// scrape reads the metrics of a server.  A closed node hides the names in them from anonymous
// callers, so it gets the credentials, on its Pyro port.  The address of its HTTP port is only a
// guess: behind a port mapping, another program may listen there.
func (l *poller) scrape(ctx context.Context, s server) (*scraped, error) {
	hasCredentials := l.proxy.Handshake != nil || l.proxy.Credentials != nil || l.proxy.TLSSource != nil
	isOldNode := false
	if s.pyro != "" && hasCredentials {
		metrics, err := l.scrapeByPyro(ctx, s.pyro)
		if err == nil {
			return metrics, nil
		}
		isOldNode = errors.Is(err, python.AttributeError)
	}
	if s.address == "" {
		return nil, errors.New("has no HTTP port (--http-port)")
	}
	anonymous, err := scrape(ctx, l.http, s.address)
	if err == nil && isOldNode && anonymous.isNode {
		if metrics, err := l.scrapeOldNode(ctx, s.address); err == nil {
			return metrics, nil
		}
	}
	return anonymous, err
}

func (l *poller) scrapeByPyro(ctx context.Context, address string) (*scraped, error) {
	uri, err := python.ParseURI("PYRO:" + naming.AdminID + "@" + address)
	if err != nil {
		return nil, err
	}
	node := core.NewProxy(uri, l.proxy)
	defer node.Close()
	var text string
	if err := node.Call(ctx, "metrics", &text); err != nil {
		return nil, err
	}
	return parse(address, strings.NewReader(text))
}

// scrapeOldNode presents the credentials to the HTTP port, where alone the nodes up to release 0.7
// have their metrics.  It follows no redirect and uses no HTTP proxy, which would see the secret.
func (l *poller) scrapeOldNode(ctx context.Context, address string) (*scraped, error) {
	transport := &http.Transport{DisableKeepAlives: true}
	if l.proxy.TLSSource != nil {
		transport.TLSClientConfig = l.proxy.TLSSource()
		address = "https://" + address
	}
	client := &http.Client{
		Transport:     bearer{transport, servertoken.CurrentSecret(ctx, l.proxy)},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	return scrape(ctx, client, address)
}

// bearer adds a secret to each request.
type bearer struct {
	next   http.RoundTripper
	secret string // empty if there is none
}

// RoundTrip implements http.RoundTripper.
func (b bearer) RoundTrip(r *http.Request) (*http.Response, error) {
	if b.secret != "" {
		r = r.Clone(r.Context())
		r.Header.Set("Authorization", "Bearer "+b.secret)
	}
	return b.next.RoundTrip(r)
}
