package server

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/node/support"
)

// maxScrapes is the number of concurrent scrapes.  Further ones get status 503.
const maxScrapes = 4

// metricsHandler answers scrapes, with whatever metrics can be read.  Callers that may not see
// names get pseudonyms in their place.  Each kind has its own limit of concurrent scrapes, so
// anonymous callers cannot crowd out an authenticated Prometheus.
func (n *Node) metricsHandler() http.Handler {
	registry := n.metrics.registry
	opts := promhttp.HandlerOpts{
		ErrorLog:            slog.NewLogLogger(n.log.Handler(), slog.LevelWarn),
		ErrorHandling:       promhttp.ContinueOnError,
		Registry:            registry,
		MaxRequestsInFlight: maxScrapes,
		EnableOpenMetrics:   true,
	}
	full, pseudonymous := promhttp.HandlerFor(registry, opts), promhttp.HandlerFor(n.metrics.pseudonymous, opts)
	return promhttp.InstrumentMetricHandler(registry, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// In an open cluster, a scraper has no way to identify itself.
		if !n.policy.Closed() || n.maySeeMetricNames(r.Context()) {
			full.ServeHTTP(w, r)
			return
		}
		pseudonymous.ServeHTTP(w, r)
	}))
}

// metricsMethod returns the Pyro method that gives a caller the same text as its scrape would.
func (n *Node) metricsMethod() expose.Method {
	running := make(chan struct{}, maxScrapes)
	return expose.Method{Name: "metrics", Contract: expose.ReadOnly, Func: func(ctx context.Context, _ []any) (any, error) {
		select {
		case running <- struct{}{}:
			defer func() { <-running }()
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		visible := n.metrics.pseudonymous
		if n.maySeeMetricNames(ctx) {
			visible = n.metrics.registry
		} else if !n.policy.Closed() {
			// A scrape would show all names, but this caller may be unable to reach the HTTP port.
			return nil, python.PermissionError.New("in an open cluster, metrics() needs lookup for all names")
		}
		text, err := support.MetricsText(visible)
		return string(text), err
	}}
}

// scrapeRulesTimeout bounds how long a scrape waits for a starting node to learn the ACL.
const scrapeRulesTimeout = time.Second

func (n *Node) maySeeMetricNames(ctx context.Context) bool {
	if c, _ := acl.CallerFrom(ctx); c.Stranger {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, scrapeRulesTimeout)
	defer cancel()
	mayLookUp, err := n.guard.Allowed(ctx, acl.Lookup)
	return err == nil && mayLookUp("*")
}

// withPseudonyms replaces the names that users chose by keyed hashes.  Unlike one shared label,
// these keep the series apart, so alerts on a single group or subscription still fire.  The key is
// random, so nobody can confirm a guessed name.
func withPseudonyms(g prometheus.Gatherer) prometheus.Gatherer {
	key := []byte(rand.Text())
	return prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) {
		families, err := g.Gather()
		for _, family := range families {
			for _, m := range family.Metric {
				if strings.HasPrefix(family.GetName(), "pyro_server_") && slices.ContainsFunc(m.Label, isNodesObject) {
					continue
				}
				m.Label = slices.Clone(m.Label) // collectors share them between scrapes
				for i, label := range m.Label {
					if isUsersName(label) {
						mac := hmac.New(sha256.New, key)
						mac.Write([]byte(label.GetValue()))
						m.Label[i] = &dto.LabelPair{Name: label.Name, Value: new("hidden-" + hex.EncodeToString(mac.Sum(nil)[:8]))}
					}
				}
			}
			// The order of the real names would let a caller who can create names find others by bisection.
			slices.SortFunc(family.Metric, func(a, b *dto.Metric) int {
				return slices.CompareFunc(a.Label, b.Label, func(a, b *dto.LabelPair) int { return strings.Compare(a.GetValue(), b.GetValue()) })
			})
		}
		return families, err
	})
}

// isNodesObject reports whether a label names one of the node's own services, or no object.
func isNodesObject(label *dto.LabelPair) bool {
	return label.GetName() == "object" && (strings.HasPrefix(label.GetValue(), "Pyro.") || label.GetValue() == "unknown")
}

func isUsersName(label *dto.LabelPair) bool {
	return slices.Contains([]string{"group", "member", "method", "object", "subscription", "topic"}, label.GetName()) &&
		label.GetValue() != "" && label.GetValue() != "other"
}
