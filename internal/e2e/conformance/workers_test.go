//go:build conformance

package conformance

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
)

// jobAckWait is shorter than the long jobs of the suite.
const jobAckWait = 5 * time.Second

// workerKind is a way to write the loop of a worker.
type workerKind struct {
	name string
	// detached says that cancelling the loop does not interrupt the running jobs.
	detached bool
	ackWait  time.Duration
}

var workerKinds = []workerKind{
	{"go", true, jobAckWait},
	{"blocking", false, jobAckWait}, // with job
	{"ack", false, time.Hour},       // job.ack(), which extends nothing
	{"threads", true, jobAckWait},   // with job, in a thread pool
	{"asyncio", false, jobAckWait},  // async with job
	{"tasks", true, jobAckWait},     // async with job, in a task for each
}

// workerStop is a way to stop workers.  They have no health check, and only their nodes are drained.
type workerStop struct {
	name              string
	cancels, ownNodes bool
	stop              func(t *testing.T, c *crew)
}

var workerStops = []workerStop{
	{name: "SIGTERM", stop: func(t *testing.T, c *crew) { c.signal(t, syscall.SIGTERM) }},
	{name: "close", stop: func(t *testing.T, c *crew) { c.signal(t, syscall.SIGHUP) }},
	{name: "cancel", cancels: true, stop: func(t *testing.T, c *crew) { c.signal(t, syscall.SIGINT) }},
	{name: "all at once, while the leader drains", ownNodes: true, stop: func(t *testing.T, c *crew) {
		leader := c.nodes.Index(c.nodes.admin(t, "cluster", "leader"))
		c.signal(t, spawn.Pause) // so that no idle worker has ended before it gets the signal
		c.signal(t, syscall.SIGHUP)
		c.signal(t, syscall.SIGTERM)
		c.signal(t, spawn.Resume)
		must(t, c.nodes.End(leader, syscall.SIGTERM))
	}},
}

// TestWorkersStop shows rule 3 for jobs: however workers stop, they finish the jobs that they have,
// start no other, and no job runs twice.
func TestWorkersStop(t *testing.T) {
	shared := startNodes(t, *allMTLS)
	for _, way := range workerStops {
		var all sync.WaitGroup
		for _, kind := range workerKinds {
			if way.cancels && !kind.detached {
				continue // the job itself would be cancelled, and rightly run again
			}
			all.Go(func() {
				t.Run(way.name+"/"+kind.name, func(t *testing.T) {
					nodes := shared
					if way.ownNodes {
						nodes = startNodes(t, true) // the way with most reconnections always has mTLS
					}
					stopWorkers(t, newCrew(t, nodes, kind), way)
				})
			})
		}
		all.Wait()
	}
}

func stopWorkers(t *testing.T, c *crew, way workerStop) {
	c.stopping = []*spawn.Process{c.start(t, "old"), c.start(t, "old")}
	c.publish(t, "long1", "long2")
	eventually(t, "the long jobs run", func() bool { return len(c.journal(t)) == 2 })
	c.start(t, "new")

	way.stop(t, c)
	for _, p := range c.stopping {
		_, err := p.Line(bounded(t), "stopping")
		must(t, err)
	}
	c.publish(t, "short1", "short2")
	eventually(t, "the short jobs run", func() bool { return len(c.journal(t)) >= 4 })
	time.Sleep(jobAckWait + 2*time.Second)
	must(t, os.WriteFile(filepath.Join(c.dir, "gate"), nil, 0o600))
	for _, p := range c.stopping {
		if code, err := p.Exit(bounded(t)); code != 0 || err != nil {
			t.Errorf("a worker has ended with code %d, %v", code, err)
		}
	}
	eventually(t, "all jobs are acknowledged", func() bool {
		info := c.nodes.admin(t, "events", "info", c.topic, "-o", "json")
		return strings.Contains(strings.Join(strings.Fields(info), ""), `"pending":0`)
	})
	if got, want := c.journal(t), []string{"long1 old", "long2 old", "short1 new", "short2 new"}; !slices.Equal(got, want) {
		t.Errorf("got the starts %q, want %q", got, want)
	}
}

// crew is a consumer group with its workers.
type crew struct {
	nodes      *nodes
	kind       workerKind
	topic, dir string
	stopping   []*spawn.Process // the workers that the test stops
}

func newCrew(t *testing.T, n *nodes, kind workerKind) *crew {
	c := &crew{nodes: n, kind: kind, topic: fmt.Sprint("jobs", objects.Add(1)), dir: t.TempDir()}
	must(t, os.WriteFile(filepath.Join(c.dir, "journal"), nil, 0o600))
	n.admin(t, "events", "create", c.topic)
	return c
}

// start starts a worker, and waits until it has subscribed.
func (c *crew) start(t *testing.T, name string) *spawn.Process {
	args := []string{e2e.Python(t), "testdata/worker.py", "--kind", c.kind.name}
	if c.kind.name == "go" {
		args = []string{e2e.Build(t, "internal/e2e/conformance/worker")}
	}
	args = append(args, "--topic", c.topic, "--name", name, "--dir", c.dir, "--ack-wait", strconv.Itoa(int(c.kind.ackWait.Seconds())))
	p, err := spawn.Start(name, c.nodes.command(args[0], args[1:]...))
	must(t, err)
	t.Cleanup(func() {
		must(t, p.End(syscall.SIGKILL))
		if t.Failed() {
			t.Logf("%s worker:\n%s", name, lastLines(p.Tail()))
		}
	})
	_, err = p.Line(bounded(t), "ready")
	must(t, err)
	return p
}

func (c *crew) publish(t *testing.T, jobs ...string) {
	for _, job := range jobs {
		c.nodes.admin(t, "events", "pub", c.topic, job)
	}
}

// journal returns the jobs that have started, each with the name of its worker, sorted.
func (c *crew) journal(t *testing.T) []string {
	text, err := os.ReadFile(filepath.Join(c.dir, "journal"))
	must(t, err)
	return slices.Sorted(strings.FieldsFuncSeq(string(text), func(r rune) bool { return r == '\n' }))
}

func (c *crew) signal(t *testing.T, s syscall.Signal) {
	for _, p := range c.stopping {
		must(t, p.Signal(s))
	}
}
