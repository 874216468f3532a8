package main

import (
	"errors"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/internal/monitor"
	"github.com/pyro-cluster/pyro-cluster/internal/webui"
	"github.com/pyro-cluster/pyro-cluster/metrics"
	metricsnode "github.com/pyro-cluster/pyro-cluster/metrics/node"
	"github.com/pyro-cluster/pyro-cluster/replica/conductor"
)

// watch is what a node tells about itself.  Each node has its own, so that those of one process are
// not mixed up; what concerns the process is in each of them.
type watch struct {
	registry *prometheus.Registry
	served   *monitor.Refusals
	routed   *metrics.Failover // calls that the node passes on
	node     *metricsnode.Metrics
	traffic  *webui.Traffic   // served and routed, for the page
	monitor  *monitor.Monitor // set by openMonitor
}

func newWatch(ready func() bool, broker *events.Broker, objects *conductor.Service) (*watch, error) {
	w := &watch{registry: prometheus.NewRegistry(), traffic: webui.NewTraffic()}
	w.served = new(monitor.Refusals)
	var err error
	if w.served.Observer, err = metrics.NewServer(w.traffic.And(w.registry), metrics.Options{}); err != nil {
		return nil, err
	}
	if w.routed, err = metrics.NewFailover(w.traffic.And(w.registry), metrics.Options{}); err != nil {
		return nil, err
	}
	if w.node, err = metricsnode.New(w.registry, ready); err != nil {
		return nil, err
	}
	if _, err := metricsnode.NewEvents(w.registry, broker); err != nil {
		return nil, err
	}
	return w, errors.Join(metricsnode.NewReplicated(w.registry, objects.Stats), metrics.RegisterProcess(w.registry, programVersion()))
}

// maxScrapes is how many scrapes are answered at once; more get 503.
const maxScrapes = 4
