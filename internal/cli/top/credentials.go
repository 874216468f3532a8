package top

import (
	"context"
	"errors"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// scrape reads the metrics of a server.  A closed node hides the names in them from anonymous
// callers, so it gets the credentials, on its Pyro port.  The address of its HTTP port is only a
// guess: behind a port mapping, another program may listen there.
func (l *poller) scrape(ctx context.Context, s server) (*scraped, error) {
	hasCredentials := l.proxy.Handshake != nil || l.proxy.Credentials != nil || l.proxy.TLSSource != nil
	if s.pyro != "" && hasCredentials {
		if metrics, err := l.scrapeByPyro(ctx, s.pyro); err == nil {
			return metrics, nil
		}
	}
	if s.address == "" {
		return nil, errors.New("has no HTTP port (--http-port)")
	}
	return scrape(ctx, l.http, s.address)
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
