package main

import (
	"github.com/pyro-cluster/pyro-cluster/internal/monitor"
	metricsnode "github.com/pyro-cluster/pyro-cluster/metrics/node"
)

// openMonitor makes the node's monitor, and registers its metric.
func (n *node) openMonitor() error {
	opts := monitor.Options{Name: n.cfg.name, Replicated: n.conductor.Stats, Subscriptions: n.events.Problems, Certificates: n.cfg.certificates, Refusals: n.watch.served}
	if n.saver != nil {
		opts.BackupEvery, opts.Backup = n.cfg.backupEvery, n.saver.Latest
	}
	n.watch.monitor = monitor.New(opts)
	return metricsnode.NewProblems(n.watch.registry, n.watch.monitor.Local)
}
