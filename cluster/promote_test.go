package cluster

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	metrics "github.com/hashicorp/go-metrics/compat"
)

// slowDispatch pauses raft's main goroutine after it has handed entries to replication, as a busy
// machine may.  The metric that raft records there is the only hook at that point.
type slowDispatch struct {
	metrics.BlackholeSink
	paused atomic.Bool
}

func (s *slowDispatch) AddSampleWithLabels(key []string, _ float32, _ []metrics.Label) {
	if slices.Contains(key, "dispatchLog") {
		s.paused.Store(true)
		time.Sleep(20 * time.Millisecond)
	}
}

func setRaftMetrics(t *testing.T, sink metrics.MetricSink) {
	t.Helper()
	if _, err := metrics.NewGlobal(&metrics.Config{FilterDefault: true, TimerGranularity: time.Millisecond}, sink); err != nil {
		t.Fatal(err)
	}
}

// A voter is down, so the quorum needs the new one.  That acknowledges its promotion before the leader
// counts it, and no client writes.
func TestPromotionCommitsInIdleCluster(t *testing.T) {
	// Not parallel: raft's metrics are global.
	dispatch := &slowDispatch{}
	setRaftMetrics(t, dispatch)
	defer setRaftMetrics(t, &metrics.BlackholeSink{})
	simulate(t, func(t *testing.T) {
		_, leader, followers := newSlowCluster(t)
		time.Sleep(time.Second) // the nodes publish their addresses
		leading, err := leader.leadership.term()
		if err != nil {
			t.Fatal(err)
		}
		server, _ := leader.members.server(followers[0].ID())
		if err := leader.raft.DemoteVoter(server.ID, 0, limit).Error(); err != nil {
			t.Fatal(err)
		}
		followers[1].Close()
		promoted := make(chan error, 1)
		go func() { promoted <- leading.promote(server) }()
		select {
		case err := <-promoted:
			if err != nil {
				t.Error(err)
			}
		case <-time.After(limit):
			t.Errorf("the promotion hangs with %d of %d entries committed", leader.raft.CommitIndex(), leader.raft.LastIndex())
		}
	})
	if !dispatch.paused.Load() {
		t.Error("raft was never paused: it records no metric dispatchLog")
	}
}
