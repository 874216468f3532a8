package pyrocluster

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/serveenv"
	"github.com/pyro-cluster/pyro-cluster/internal/client/probes"
	"github.com/pyro-cluster/pyro-cluster/metrics"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// The servers of a process share these, because one variable gives all of them the same port.
var (
	httpPorts     probes.Ports
	sharedMetrics = sync.OnceValues(newServerMetrics)
)

type serverMetrics struct {
	calls   *metrics.Calls
	handler http.Handler
}

func newServerMetrics() (serverMetrics, error) {
	own := prometheus.NewRegistry()
	calls, err := metrics.NewServer(own, metrics.Options{})
	// A program with an observer of its own has series of the same names.  Those of the first gatherer win.
	all := prometheus.Gatherers{prometheus.DefaultGatherer, own}
	return serverMetrics{calls, promhttp.HandlerFor(all, promhttp.HandlerOpts{ErrorHandling: promhttp.ContinueOnError})}, err
}

// serveHTTP answers the probes of the server that will get opts, and exports its metrics, until stop is called.
// The server is not ready once ctx has ended.
func serveHTTP(ctx context.Context, host string, port int, name string, opts *naming.ServeOptions, logger *slog.Logger) (stop func(), err error) {
	shared, err := sharedMetrics()
	if err != nil {
		return nil, err
	}
	if opts.Daemon.Observer == nil {
		opts.Daemon.Observer = shared.calls
	}
	ns, err := naming.NewClient(opts.Nodes, opts.Client)
	if err != nil {
		return nil, err
	}
	member := newMembership(ns, name, logger)
	leavePort, err := httpPorts.Share(host, port, member.problem, shared.handler)
	if err != nil {
		ns.Close()
		return nil, fmt.Errorf("%s: %w", serveenv.HTTPPort, err)
	}

	joined := make(chan python.URI, 1)
	announce := opts.Ready
	opts.Ready = func(uris map[string]python.URI) {
		joined <- uris[name]
		announce(uris)
	}
	ctx, cancel := context.WithCancel(ctx)
	var following sync.WaitGroup
	following.Go(func() { member.follow(ctx, joined) })
	return func() {
		cancel()
		following.Wait()
		leavePort()
		ns.Close()
	}, nil
}
