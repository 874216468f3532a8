package cluster

import (
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/storage"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
)

// readMeter counts the bytes of entries that are read from a log.
type readMeter struct {
	storage.Backend
	bytes *atomic.Int64
}

func (m readMeter) GetLog(index uint64, l *raft.Log) error {
	err := m.Backend.GetLog(index, l)
	m.bytes.Add(int64(len(l.Data)))
	return err
}

// Raft reads up to 64 entries for a request, of which only a few fit into one.
func TestCatchUpReadsEntriesOnce(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	simulate(t, func(t *testing.T) {
		const events, size = 14, 1 << 20
		var read [3]atomic.Int64
		nodes := newQuietCluster(t, 3, func(i int, o *Options) {
			o.disk = func(s storage.Backend) storage.Backend { return readMeter{s, &read[i]} }
		}, patient) // a request that times out is read again
		leader := leaderOf(t, nodes...)
		late := others(nodes, leader)[0]
		apply(t, leader, fsm.Command{Kind: fsm.KindPutTopic, Name: "t"})
		late.Close()
		for range events {
			publish(t, leader, "t", strings.Repeat("x", size))
		}
		meter := &read[slices.Index(nodes, leader)]
		meter.Store(0)
		waitServing(t, reopen(t, late))
		// Reading again what did not fit takes 10 times as much.
		if got := meter.Load(); got > 4*events*size {
			t.Errorf("the leader read %d MiB to send %d MiB", got>>20, events)
		}
	})
}
