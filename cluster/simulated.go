package cluster

import (
	"context"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/host"
)

// runOn gives the node the network, the clock and the free space of a simulated machine.
func (o *Options) runOn(m *host.Simulated) {
	o.network = transport.Network{
		Listen: m.Listen, Dial: m.Dial,
		LookupHost: func(_ context.Context, ip string) ([]string, error) { return []string{ip}, nil },
	}
	o.wall = m.Now
	o.space = func(string) (size, free int64, err error) {
		size, free = m.Disk.Space()
		return size, free, nil
	}
	o.raftConfig = func(c *raft.Config) {
		c.SnapshotInterval, c.SnapshotThreshold, c.TrailingLogs = m.SnapshotInterval, m.SnapshotThreshold, m.TrailingLogs
	}
}
