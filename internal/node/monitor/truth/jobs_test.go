package truth

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

const (
	jobTopic = "reports"
	jobGroup = "builders"
)

// jobLoad is what the publisher and the workers do.
type jobLoad struct {
	rate       float64       // jobs a second
	delay      time.Duration // after which a job is due
	takes      time.Duration
	failShare  float64 // the share of attempts that fail
	rejects    bool    // a job that fails is a dead letter at once
	forgets    bool    // a job that fails is not given back, so that its time runs out
	postpones  bool    // a job that does not succeed is put off, without an error
	hidesCause bool    // a rejection names no error
	hasBadJob  bool    // the next job fails in each attempt
}

// workers are a consumer group, with the program that publishes its jobs.
type workers struct {
	*testbed
	size    int
	options events.DurableOptions
	load    atomic.Pointer[jobLoad]
	stop    func() // ends the workers, but not the publisher

	succeeded, failed atomic.Int64  // attempts
	badJob            atomic.Uint64 // its offset, or 0
}

func (g *workers) change(edit func(*jobLoad)) {
	l := *g.load.Load()
	edit(&l)
	g.load.Store(&l)
}

// inBackground runs a program with a client of its own, until stop is called or the test ends.
func (g *workers) inBackground(copies int, program func(context.Context, *events.Client, *rand.Rand)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	for range copies {
		client, err := events.NewClient(g.nodes, events.ClientOptions{Proxy: g.proxy})
		g.must(err)
		dice := rand.New(rand.NewPCG(g.dice.Uint64(), 0))
		running.Go(func() {
			defer client.Close()
			program(ctx, client, dice)
		})
	}
	stop = func() {
		cancel()
		running.Wait()
	}
	g.t.Cleanup(stop)
	return stop
}

func (g *workers) start() { g.stop = g.inBackground(g.size, g.work) }

func (g *workers) publish(ctx context.Context, client *events.Client, dice *rand.Rand) {
	for {
		l := g.load.Load()
		pause := time.Duration(dice.ExpFloat64() / max(l.rate, 1) * float64(time.Second))
		if !deadline.Sleep(ctx, pause) {
			return
		}
		if l.rate == 0 {
			continue
		}
		_, err := client.Append(ctx, jobTopic, events.NewEvent{Message: "a report", Delay: l.delay})
		if err != nil && ctx.Err() == nil {
			g.t.Errorf("publish: %v", err)
		}
	}
}

func (g *workers) work(ctx context.Context, client *events.Client, dice *rand.Rand) {
	jobs, err := client.SubscribeDurable(ctx, jobTopic, jobGroup, g.options)
	if err != nil {
		g.t.Errorf("subscribe: %v", err)
		return
	}
	defer jobs.Close()
	for {
		job, err := jobs.Next(ctx)
		l := g.load.Load()
		if err != nil || !deadline.Sleep(ctx, l.takes) {
			return
		}
		if l.hasBadJob {
			g.badJob.CompareAndSwap(0, job.Number)
		}
		isBad := l.hasBadJob && job.Number == g.badJob.Load()
		if !isBad && dice.Float64() >= l.failShare {
			g.succeeded.Add(1)
			_ = jobs.Ack(ctx, job) // after an error the job comes again
			continue
		}
		g.failed.Add(1)
		cause := python.KeyError.New("a customer's secret")
		switch {
		case l.postpones:
			_ = jobs.Retry(ctx, job, 20*time.Second)
		case l.rejects && l.hidesCause:
			_ = jobs.Reject(ctx, job, nil)
		case l.rejects:
			_ = jobs.Reject(ctx, job, cause)
		case !l.forgets:
			_ = jobs.Fail(ctx, job, cause)
		}
	}
}

// jobFault is something that happens to a consumer group.
type jobFault struct {
	name    string
	prepare func(*workers) // before the workers start; may be nil
	begin   func(*workers)
	end     func(*workers) // beyond restoring the load; may be nil
	note    []string       // as in [fault]
}

func failAll(g *workers)     { g.change(func(l *jobLoad) { l.failShare = 1 }) }
func limitTries(g *workers)  { g.options.Tries = 3 }
func stopWorkers(g *workers) { g.stop() }

// finishJobs lets the workers catch up, and has later jobs published in another way.
func (g *workers) finishJobs(edit func(*jobLoad)) {
	g.change(edit)
	time.Sleep(10 * time.Second)
}

const buildersFail = "builders of topic reports has begun to fail"

var jobFaults = []jobFault{
	{name: "every job fails", begin: failAll, note: []string{buildersFail, "KeyError"}},
	{name: "every job uses up its attempts", prepare: limitTries, begin: failAll, note: []string{buildersFail, "KeyError", "dead letters"}},
	{
		name: "every job is rejected", note: []string{buildersFail, "KeyError", "dead letters"},
		begin: func(g *workers) { g.change(func(l *jobLoad) { l.failShare, l.rejects = 1, true }) },
	},
	{
		name: "no job is acknowledged", note: []string{buildersFail, "NotAcknowledged"},
		prepare: func(g *workers) { g.options.AckWait = 3 * time.Second },
		begin:   func(g *workers) { g.change(func(l *jobLoad) { l.failShare, l.forgets = 1, true }) },
	},
	{name: "a backlog without any worker", begin: stopWorkers, end: (*workers).start, note: []string{jobTopic, jobGroup, "no worker"}},
	{
		name: "every job is rejected without an error", note: []string{buildersFail, "most often with Rejected"},
		begin: func(g *workers) { g.change(func(l *jobLoad) { l.failShare, l.rejects, l.hidesCause = 1, true, true }) },
	},
	{
		name: "no job has ever succeeded", note: []string{buildersFail, "KeyError"},
		prepare: func(g *workers) { g.change(func(l *jobLoad) { l.rate = 0 }) },
		begin:   func(g *workers) { g.change(func(l *jobLoad) { l.rate, l.failShare = 1, 1 }) },
	},
	{
		name: "one job keeps failing", note: []string{jobGroup, "keeps failing", "KeyError"},
		prepare: func(g *workers) {
			g.options.Backoff = 20 * time.Millisecond
			g.change(func(l *jobLoad) { l.rate = 2 })
		},
		begin: func(g *workers) { g.change(func(l *jobLoad) { l.hasBadJob = true }) },
	},
	{
		name: "every worker is frozen", note: []string{jobGroup, "no worker"},
		prepare: func(g *workers) { g.options.AckWait = 2 * time.Second },
		begin:   func(g *workers) { g.change(func(l *jobLoad) { l.takes = watchNotes + 5*time.Second }) },
	},
	{
		name:  "every job puts itself off",
		begin: func(g *workers) { g.change(func(l *jobLoad) { l.failShare, l.postpones = 1, true }) },
	},
	{
		name: "usual failures", begin: func(*workers) {},
		prepare: func(g *workers) { g.change(func(l *jobLoad) { l.failShare = pick(g.dice, 0.1, 0.3) }) },
	},
	{
		name: "a few dead letters", begin: func(*workers) {},
		prepare: func(g *workers) { g.change(func(l *jobLoad) { l.failShare, l.rejects = 0.1, true }) },
	},
	{
		name: "a quiet night without workers", end: (*workers).start,
		begin: func(g *workers) {
			g.finishJobs(func(l *jobLoad) { l.rate = 0 })
			g.stop()
		},
	},
	{
		name: "jobs that are not due, without workers", end: (*workers).start,
		begin: func(g *workers) {
			g.finishJobs(func(l *jobLoad) { l.delay = time.Hour })
			g.stop()
		},
	},
	{
		name:    "a backlog behind long jobs",
		prepare: func(g *workers) { g.options.AckWait = time.Hour },
		begin:   func(g *workers) { g.change(func(l *jobLoad) { l.takes = 50 * time.Second }) },
	},
	{
		name: "the workers restart",
		begin: func(g *workers) {
			g.stop()
			time.Sleep(8 * time.Second)
			g.start()
		},
	},
}

func TestStatusTellsTheTruthAboutJobs(t *testing.T) {
	count := len(jobFaults)
	if *seeds > 0 {
		count = *seeds
	}
	for seed := range count {
		f := jobFaults[seed%len(jobFaults)]
		simulate(t, seed, f.name, f.run)
	}
}

func (f jobFault) run(w *testbed) {
	g := &workers{testbed: w, size: pick(w.dice, 1, 2)}
	g.load.Store(&jobLoad{rate: pick(w.dice, 1.0, 2), takes: pick(w.dice, 0, 20*time.Millisecond)})
	if f.prepare != nil {
		f.prepare(g)
	}
	usual := g.load.Load()
	w.t.Logf("%d nodes, %d workers, %+v", len(w.nodes), g.size, *usual)
	client, err := events.NewClient(w.nodes, events.ClientOptions{Proxy: w.proxy})
	w.must(err)
	defer client.Close()
	w.must(client.CreateTopic(context.Background(), jobTopic, events.TopicOptions{}))
	g.start()
	g.inBackground(1, g.publish)

	for _, status := range w.watch(30 * time.Second) {
		w.wantWell("before the fault", status)
	}
	if usual.rate > 0 && g.succeeded.Load() == 0 {
		w.t.Fatal("no job has succeeded before the fault")
	}

	f.begin(g)
	g.succeeded.Store(0)
	g.failed.Store(0)
	statuses := w.watch(watchNotes)
	last := statuses[len(statuses)-1]
	w.t.Logf("during the fault, %d attempts succeeded and %d failed; the status: %+v", g.succeeded.Load(), g.failed.Load(), *last)
	if hasNote(last, "secret") {
		w.t.Error("a note has the message of an error")
	}
	if len(f.note) > 0 {
		w.wantNote(statuses, f.note)
	} else {
		for _, status := range statuses {
			w.wantWell("a false alarm", status)
		}
	}

	g.load.Store(usual)
	if f.end != nil {
		f.end(g)
	}
	w.awaitWell()
}
