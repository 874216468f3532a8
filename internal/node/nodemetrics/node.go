// Package nodemetrics exports the metrics of a cluster node: Raft and the registry.  The Raft metrics come
// from our own wrappers, because those of hashicorp/raft go to one process-wide sink and do not
// identify the node.
package nodemetrics

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/node/backlog"
)

// Source is read at each scrape; *cluster.Node implements it.  Stats and LocalView must not block.
type Source interface {
	Stats() cluster.Stats
	LocalView() *fsm.View
	ReadEvents(ctx context.Context, topic string, from uint64, maxBytes int) ([]fsm.Event, error)
}

// Metrics are the metrics of one node.  They are safe for concurrent use.
type Metrics struct {
	source atomic.Pointer[Source] // nil until Follow
	lags   *backlog.Ages          // a pointer, so that Metrics stays comparable

	written, writtenBytes, writeErrors prometheus.Counter
	snapshotErrors                     prometheus.Counter
	snapshotBytes                      prometheus.Gauge
	write, commit, snapshot, commands  prometheus.Histogram
}

// New registers the metrics of a node with reg.  Each node needs its own registry.  Metrics that
// need a [Source] are absent until [Metrics.Follow] is called.  ready is called at each scrape and
// must not block.
func New(reg prometheus.Registerer, ready func() bool) (*Metrics, error) {
	m := &Metrics{
		lags:           new(backlog.Ages),
		written:        counter("pyro_raft_log_entries_written_total", "Log entries written to this node's disk."),
		writtenBytes:   counter("pyro_raft_log_written_bytes_total", "Bytes of commands in the log entries written to this node's disk."),
		writeErrors:    counter("pyro_raft_log_write_errors_total", "Failed writes to the log. The node stops after one, mostly before it is scraped: see pyro_disk_free_bytes."),
		snapshotErrors: counter("pyro_raft_snapshot_errors_total", "Snapshots, local or from the leader, that failed or were aborted."),
		snapshotBytes: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "pyro_raft_snapshot_bytes", Help: "Size of the snapshot written last, 0 if none was since the start.",
		}),
		write: histogram("pyro_raft_log_write_duration_seconds", "Time of one write to the log, fsync included.",
			prometheus.ExponentialBuckets(.0001, 2, 16)),
		commit: histogram("pyro_raft_commit_duration_seconds", "On the leader: time from proposing a log entry until it is on a quorum's disks and applied.",
			prometheus.ExponentialBuckets(.0001, 2, 18)),
		snapshot: histogram("pyro_raft_snapshot_duration_seconds", "Time to write a snapshot, including the transfer of one from the leader.",
			prometheus.ExponentialBuckets(.001, 2, 18)),
		commands: histogram("pyro_raft_entry_commands", "On the leader: commands in one log entry.", prometheus.ExponentialBuckets(1, 2, 13)),
	}
	isReady := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "pyro_node_ready", Help: "1 if the node is ready (/readyz), checked every half second.",
	}, func() float64 { return boolean(ready()) })
	for _, c := range []prometheus.Collector{m, isReady, m.written, m.writtenBytes, m.writeErrors, m.snapshotErrors, m.snapshotBytes,
		m.write, m.commit, m.snapshot, m.commands} {
		if err := reg.Register(c); err != nil {
			return nil, fmt.Errorf("metrics: %w", err)
		}
	}
	return m, nil
}

func counter(name, help string) prometheus.Counter {
	return prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
}

func histogram(name, help string, buckets []float64) prometheus.Histogram {
	return prometheus.NewHistogram(prometheus.HistogramOpts{Name: name, Help: help, Buckets: buckets})
}

func boolean(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// Observer returns the observer for [cluster.Options].
func (m *Metrics) Observer() cluster.Observer {
	return cluster.Observer{
		LogWritten: func(took time.Duration, entries, bytes int, err error) {
			m.write.Observe(took.Seconds())
			if err != nil {
				m.writeErrors.Inc()
				return
			}
			m.written.Add(float64(entries))
			m.writtenBytes.Add(float64(bytes))
		},
		Committed: func(took time.Duration, commands int) {
			m.commit.Observe(took.Seconds())
			m.commands.Observe(float64(commands))
		},
		Snapshot: func(took time.Duration, bytes int64, err error) {
			if err != nil {
				m.snapshotErrors.Inc()
				return
			}
			m.snapshot.Observe(took.Seconds())
			m.snapshotBytes.Set(float64(bytes))
		},
	}
}

// Follow sets the source of the remaining metrics, once the node is open.
func (m *Metrics) Follow(s Source) { m.source.Store(&s) }

// The metrics that are read at a scrape.
var (
	raftState = desc("pyro_raft_state", "1 for this node's Raft state, 0 for the others.", "state")
	hasLeader = desc("pyro_raft_has_leader", "1 if this node knows a leader.")
	term      = desc("pyro_raft_term", "Raft's term on this node.")
	last      = desc("pyro_raft_last_index", "Index of the last entry in this node's log.")
	commit    = desc("pyro_raft_commit_index", "Index of the last entry that this node knows to be committed.")
	applied   = desc("pyro_raft_applied_index", "Index of the last entry in this node's state.")
	leaders   = desc("pyro_raft_leader_changes_total", "Leaders that this node has seen since its start.")
	contact   = desc("pyro_raft_leader_last_contact_seconds", "Time since the last contact with the leader, 0 on the leader.")
	waiting   = desc("pyro_raft_writes_waiting_seconds", "On the leader: how long writes have waited without one being committed, 0 when none waits.")
	members   = desc("pyro_raft_members", "Nodes in the configuration.", "suffrage")
	snapIndex = desc("pyro_raft_snapshot_index", "Index of the last entry in the newest snapshot, 0 if there is none.")
	snapTime  = desc("pyro_raft_snapshot_timestamp_seconds", "When the newest snapshot was begun, in Unix time; absent if there is none.")
	logBytes  = desc("pyro_raft_log_file_bytes", "Size of the files with the log.")
	missing   = desc("pyro_topic_segments_missing", "Segment files of durable topics that this node is fetching from its peers.")
	lost      = desc("pyro_topic_segments_lost", "Segment files of durable topics that no node has.")
	plain     = desc("pyro_node_plain_connections", "Open connections with other nodes that have no TLS.")
	dataBytes = desc("pyro_data_bytes", "Size of all files in the data directory.")
	diskBytes = desc("pyro_disk_bytes", "Size of the data directory's file system, without the blocks that it holds back for root; absent if unknown.")
	diskFree  = desc("pyro_disk_free_bytes", "Free space on the data directory's file system. The node stops when it cannot write its log.")
	changes   = desc("pyro_registry_changes_total", "Changes of the registry that this node has applied: its revision.")
	entries   = desc("pyro_registry_entries", "Names with an object, object groups not counted.")
	groups    = desc("pyro_registry_groups", "Object groups.")
	health    = desc("pyro_registry_members", "Members of object groups, by the result of the leader's health checks. A standby of another build counts as alive.", "health")
)

func desc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc(name, help, labels, nil)
}

// Describe implements prometheus.Collector.
func (m *Metrics) Describe(c chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{raftState, hasLeader, term, last, commit, applied, leaders, contact, waiting, members, snapIndex,
		snapTime, logBytes, dataBytes, diskBytes, diskFree, missing, lost, plain, changes, entries, groups, health,
		topics, topicBytes, topicEvents, topicsFull, pendingEvents, waitingEvents, lagSeconds} {
		c <- d
	}
}

// Collect implements prometheus.Collector.
func (m *Metrics) Collect(c chan<- prometheus.Metric) {
	source := m.source.Load()
	if source == nil {
		return
	}
	stats := (*source).Stats()
	collectRaft(stats, c)
	view := (*source).LocalView()
	collectRegistry(view, c)
	collectTopics(view, c)
	if stats.State == "leader" {
		collectLags(m.lags.All(context.Background(), *source, view), c) // a collector gets no context
	}
}

func gauge(c chan<- prometheus.Metric, d *prometheus.Desc, v float64, labels ...string) {
	c <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
}

func total(c chan<- prometheus.Metric, d *prometheus.Desc, n uint64, labels ...string) {
	c <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(n), labels...)
}

func collectRaft(s cluster.Stats, c chan<- prometheus.Metric) {
	for _, state := range []string{"leader", "follower", "candidate", "shutdown"} {
		gauge(c, raftState, boolean(s.State == state), state)
	}
	gauge(c, hasLeader, boolean(s.HasLeader))
	gauge(c, term, float64(s.Term))
	gauge(c, last, float64(s.LastIndex))
	gauge(c, commit, float64(s.CommitIndex))
	gauge(c, applied, float64(s.AppliedIndex))
	total(c, leaders, s.LeaderChanges)
	gauge(c, contact, s.LastContact.Seconds())
	gauge(c, waiting, s.WritesWaiting.Seconds())
	gauge(c, members, float64(s.Voters), "voter")
	gauge(c, members, float64(s.Nonvoters), "nonvoter")
	gauge(c, snapIndex, float64(s.SnapshotIndex))
	if !s.SnapshotTime.IsZero() {
		gauge(c, snapTime, float64(s.SnapshotTime.UnixMilli())/1000)
	}
	gauge(c, logBytes, float64(s.LogBytes))
	gauge(c, plain, float64(s.PlainConns))
	gauge(c, missing, float64(s.SegmentsMissing))
	gauge(c, lost, float64(s.SegmentsLost))
	gauge(c, dataBytes, float64(s.DataBytes))
	if s.DiskBytes > 0 {
		gauge(c, diskBytes, float64(s.DiskBytes))
		gauge(c, diskFree, float64(s.DiskFreeBytes))
	}
}

func collectRegistry(v *fsm.View, c chan<- prometheus.Metric) {
	count, alive, suspect := 0, 0, 0
	for g := range v.Groups("") {
		count++
		for _, m := range g.Members {
			if m.IsHealthy() {
				alive++
			} else {
				suspect++
			}
		}
	}
	c <- prometheus.MustNewConstMetric(changes, prometheus.CounterValue, float64(v.Revision()))
	gauge(c, entries, float64(v.Count()-count))
	gauge(c, groups, float64(count))
	gauge(c, health, float64(alive), "alive")
	gauge(c, health, float64(suspect), "suspect")
}
