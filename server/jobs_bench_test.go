package server_test

import (
	"bytes"
	"context"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/cluster/backups"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/server"
	"github.com/pyro-cluster/pyro-cluster/server/servertest"
)

const (
	benchNodes   = 3
	waitingJobs  = 1_000_000
	measuredJobs = 20_000 // in a round
	benchBatch   = 1000
	benchCallers = 64
)

// BenchmarkWaitingJobs publishes a million delayed jobs to one group.  It prints the memory that they take in a node,
// the size and the times of its snapshot, and the rate of other jobs.  Run it with -benchtime 1x -timeout 30m.
//
// The topic and each group have their own record of a waiting job, so a further group adds up to half of the
// memory and of the snapshot.  Go's collector may let the heap grow to twice what is live.
func BenchmarkWaitingJobs(b *testing.B) {
	c := servertest.Start(b, benchNodes, func(_ int, cfg *server.Config) { cfg.Profile = cluster.ProfileWAN })
	client, err := events.NewClient(c.Addrs(), events.ClientOptions{})
	must(b, err)
	defer client.Close()
	plain, crowded := newBenchGroup(b, client, "plain"), newBenchGroup(b, client, "crowded")
	ratesBefore := plain.medianRate()

	before := liveHeap()
	crowded.fill()
	b.ReportMetric(float64(liveHeap()-before)/benchNodes/1e6, "MB/node")
	reportSnapshot(b, c)
	b.ReportMetric(ratesBefore, "jobs/s-before")
	b.ReportMetric(crowded.medianRate(), "jobs/s-between")

	// These come due in random order, all within a second.
	b.ReportMetric(plain.run(1, 2*measuredJobs, 2*measuredJobs/benchBatch, func() []events.NewEvent {
		batch := benchEvents(benchBatch)
		for i := range batch {
			batch[i].Delay = 1 + rand.N(time.Second)
		}
		return batch
	}), "due-jobs/s")
}

func must(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

func liveHeap() int64 {
	runtime.GC()
	runtime.GC() // the first one only empties the pools
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

func reportSnapshot(b *testing.B, c *servertest.Cluster) {
	file, err := os.Create(filepath.Join(b.TempDir(), "backup"))
	must(b, err)
	must(b, c.Client().Backup(b.Context(), file, true))
	must(b, file.Close())
	backup, err := backups.Read(file.Name())
	must(b, err)

	var snapshot bytes.Buffer
	start := time.Now()
	must(b, cluster.WriteState(&snapshot, backup.View))
	b.ReportMetric(time.Since(start).Seconds(), "s/snapshot")
	b.ReportMetric(float64(snapshot.Len())/1e6, "MB/snapshot")
	start = time.Now()
	_, err = cluster.ReadState(&snapshot)
	must(b, err)
	b.ReportMetric(time.Since(start).Seconds(), "s/load")
}

func benchEvents(n int) []events.NewEvent {
	batch := make([]events.NewEvent, n)
	for i := range batch {
		batch[i].Message = make([]byte, 128)
	}
	return batch
}

// benchGroup is a topic with one consumer group.
type benchGroup struct {
	b      *testing.B
	client *events.Client
	topic  string
	jobs   *events.DurableSubscription
}

func newBenchGroup(b *testing.B, client *events.Client, topic string) *benchGroup {
	must(b, client.CreateTopic(b.Context(), topic, events.TopicOptions{}))
	jobs, err := client.SubscribeDurable(b.Context(), topic, "workers", events.DurableOptions{})
	must(b, err)
	return &benchGroup{b, client, topic, jobs}
}

// fill publishes the jobs that wait, with an acknowledged one after each.
func (g *benchGroup) fill() {
	ctx := g.b.Context()
	for range 2 * waitingJobs / benchBatch {
		batch := benchEvents(benchBatch)
		for i := 0; i < len(batch); i += 2 {
			batch[i].Delay = 24*time.Hour + rand.N(24*time.Hour)
		}
		_, err := g.client.Append(ctx, g.topic, batch...)
		must(g.b, err)
		taken := make([]events.Event, benchBatch/2)
		for i := range taken {
			taken[i], err = g.jobs.Next(ctx)
			must(g.b, err)
		}
		must(g.b, g.jobs.Ack(ctx, taken...))
	}
}

// medianRate measures three rounds of jobs that are published one by one.
func (g *benchGroup) medianRate() float64 {
	round := func() float64 {
		return g.run(benchCallers, measuredJobs, measuredJobs, func() []events.NewEvent { return benchEvents(1) })
	}
	x, y, z := round(), round(), round()
	return max(min(x, y), min(max(x, y), z))
}

// run appends batches, while workers acknowledge jobs one by one.  It returns how many they do per second.
func (g *benchGroup) run(publishers int, jobs, batches int64, batch func() []events.NewEvent) float64 {
	ctx, cancel := context.WithCancel(g.b.Context())
	defer cancel()
	fail := func(err error) {
		if err != nil && ctx.Err() == nil {
			g.b.Error(err)
			cancel()
		}
	}
	var begunBatches, begunJobs atomic.Int64
	var running sync.WaitGroup
	start := time.Now()
	for range publishers {
		running.Go(func() {
			for begunBatches.Add(1) <= batches && ctx.Err() == nil {
				_, err := g.client.Append(ctx, g.topic, batch()...)
				fail(err)
			}
		})
	}
	for range 4 * benchCallers {
		running.Go(func() {
			for begunJobs.Add(1) <= jobs && ctx.Err() == nil {
				job, err := g.jobs.Next(ctx)
				if err == nil {
					err = g.jobs.Ack(ctx, job)
				}
				fail(err)
			}
		})
	}
	running.Wait()
	return float64(jobs) / time.Since(start).Seconds()
}
