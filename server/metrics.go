package server

import (
	"cmp"
	"crypto/x509"
	"errors"
	"path/filepath"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/node/monitor"
	"github.com/pyro-cluster/pyro-cluster/internal/node/nodemetrics"
	"github.com/pyro-cluster/pyro-cluster/internal/node/webui"
	"github.com/pyro-cluster/pyro-cluster/metrics"
)

// nodeMetrics holds the metrics of one node.  Each node has its own registry, so the nodes of one
// process are not mixed up.  Process-wide metrics are in each of them.
type nodeMetrics struct {
	registry *prometheus.Registry
	served   *monitor.Clients  // calls to the node's own objects
	routed   *metrics.Failover // calls that the node forwards
	node     *nodemetrics.Metrics
	jobs     *monitor.JobMetrics
	traffic  *webui.Traffic // the served and routed calls, as the web UI charts them

	pseudonymous prometheus.Gatherer // registry, for callers who may not see names
}

func (n *Node) initMetrics() (err error) {
	m := &nodeMetrics{registry: prometheus.NewRegistry(), served: &monitor.Clients{TLSRefused: n.auditTLSLogin}, traffic: webui.NewTraffic()}
	m.jobs = monitor.NewJobMetrics(n.localView)
	m.pseudonymous = withPseudonyms(m.registry)
	n.metrics = m
	if m.served.Observer, err = metrics.NewServer(m.traffic.And(m.registry), metrics.Options{}); err != nil {
		return err
	}
	if m.routed, err = metrics.NewFailover(m.traffic.And(m.registry), metrics.Options{}); err != nil {
		return err
	}
	if m.node, err = nodemetrics.New(m.registry, n.isReady); err != nil {
		return err
	}
	if _, err := nodemetrics.NewEvents(m.registry, n.events); err != nil {
		return err
	}
	if n.saver != nil {
		if err := nodemetrics.NewBackups(m.registry, n.saver.Every, n.saver.Latest); err != nil {
			return err
		}
	}
	return errors.Join(
		nodemetrics.NewCertificates(m.registry, n.certificates),
		nodemetrics.NewReplicated(m.registry, n.conductor.Stats),
		m.registry.Register(monitor.MemberMetrics(n.statsAtLeader)),
		m.registry.Register(m.jobs),
		metrics.RegisterProcess(m.registry, n.cfg.Version))
}

// localView returns this node's state, or nil while it starts.
func (n *Node) localView() *fsm.View {
	if raft := n.raft.Load(); raft != nil {
		return raft.LocalView()
	}
	return nil
}

// initMonitor creates the monitor, and registers its metric.
func (n *Node) initMonitor() error {
	opts := monitor.Options{
		Name:            n.cfg.Name,
		Replicated:      n.conductor.Stats,
		ReplicatedCalls: n.conductor.TakeCallStats,
		Subscriptions:   n.events.Problems,
		InProgress:      n.events.Jobs().FirstAttempts,
		Certificates:    n.certificates,
		Members:         n.statsAtLeader,
		Services:        n.verdicts,
		Outcomes:        &n.outcomes,
		HasWorker:       n.events.Jobs().WorkerPresence,
		Clients:         n.metrics.served,
		HoldsFormat:     n.cfg.HoldFormat,
		ACLDiffers:      n.aclDiffers,
	}
	if n.saver != nil {
		opts.BackupEvery, opts.Backup = n.saver.Every, n.saver.Latest
		dir, _ := filepath.Abs(n.saver.Dir) // the status shows it in a command, which may run in any directory
		opts.BackupDir, opts.OtherBackups = cmp.Or(dir, n.saver.Dir), n.saver.Others
	}
	n.monitor = monitor.New(opts)
	return nodemetrics.NewProblems(n.metrics.registry, n.monitor.Local)
}

// certificates lists Config.Certificates with the values of the metric's label "flag".
func (n *Node) certificates() []nodemetrics.Certificate {
	if n.cfg.Certificates == nil {
		return nil
	}
	var all []nodemetrics.Certificate
	add := func(label string, certs []*x509.Certificate) {
		for _, c := range certs {
			all = append(all, nodemetrics.Certificate{Flag: label, Subject: c.Subject.String(), Expires: c.NotAfter})
		}
	}
	c := n.cfg.Certificates()
	add("node-cert", c.Node)
	add("node-ca", c.NodeCAs)
	add("tls-cert", c.Server)
	add("tls-client-ca", c.ClientCAs)
	if !slices.EqualFunc(c.Dial, c.Server, (*x509.Certificate).Equal) {
		add("tls-cert", c.Dial)
	}
	add("tls-ca", c.DialCAs)
	return all
}
