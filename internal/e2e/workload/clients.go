// Package workload has the clients of fault tests, and the checkers of what they saw.  The tests with
// real processes (chaos) and those in simulated time (simulation) share them.
//
// Porcupine checks the linearizability of names and compare-and-set (model) together with the changes
// that watchers got (watchedModel), of leases and locks (leaseModel), and of replicated objects
// (sharedModel).  Ledgers check that acknowledged registrations, events and calls took effect once.
// The states of the nodes are compared byte by byte.
package workload

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// timeout bounds what takes a few seconds at most in a healthy cluster.
const timeout = 30 * time.Second

// Config says how clients reach a cluster, and how busy they are.
type Config struct {
	Nodes []string
	Proxy core.ProxyOptions
	Seed  uint64
	// Think is the mean time that a client waits between two operations, beyond its own pace.
	Think time.Duration
	// Deadlines gives a quarter of the calls of replicated objects a deadline of under two seconds.
	Deadlines bool
	// ClockError returns by how much wrong clocks may have shortened a delay so far.  Nil means 0.
	ClockError func() time.Duration
	// Artifacts is the directory that gets the histories of a failed test.  Empty means the test's own.
	Artifacts string
}

// at returns the configuration for clients of one node.
func (c Config) at(node string) Config {
	c.Nodes = []string{node}
	return c
}

// Naming returns a client of the name server, which the caller closes.
func (c Config) Naming(t testing.TB) *naming.Client {
	t.Helper()
	ns, err := naming.NewClient(c.Nodes, naming.ClientOptions{Timeout: 20 * time.Second, Proxy: c.Proxy})
	if err != nil {
		t.Fatal(err)
	}
	return ns
}

// Events returns a client of the event broker, which the caller closes.
func (c Config) Events(t testing.TB) *events.Client {
	t.Helper()
	client, err := events.NewClient(c.Nodes, events.ClientOptions{Proxy: c.Proxy})
	if err != nil {
		t.Fatal(err)
	}
	return client
}

// Clients are the running workloads of a test.  Each Start method adds one, with its checker.
type Clients struct {
	config  Config
	t       *testing.T
	ctx     context.Context // ends at Stop
	cancel  context.CancelFunc
	running sync.WaitGroup
	all     []*client
	enough  map[string]func() bool // the conditions that AwaitEnough waits for
	checks  []func()
}

// New returns an empty set of workloads, which stop with the test.
func New(t *testing.T, config Config) *Clients {
	if config.Artifacts == "" {
		config.Artifacts = t.ArtifactDir()
	}
	c := &Clients{config: config, t: t, enough: map[string]func() bool{}}
	c.ctx, c.cancel = context.WithCancel(t.Context())
	t.Cleanup(c.Stop)
	return c
}

// start runs n clients of a workload until Stop.
func (c *Clients) start(workload string, n int, run func(context.Context, *testing.T, *client)) {
	for id := range n {
		one := &client{Config: c.config, workload: workload, id: id, random: rand.New(rand.NewPCG(c.config.Seed, uint64(len(c.all)+1)))}
		c.all = append(c.all, one)
		c.running.Go(func() { run(c.ctx, c.t, one) })
	}
}

// AwaitProgress is the liveness check.  It returns nil when every client has had one more success,
// and otherwise an error that names the clients that are stuck.
func (c *Clients) AwaitProgress(within time.Duration) error {
	for _, one := range c.all {
		one.succeeded.Store(false)
	}
	var stuck []error
	await(within, func() bool {
		stuck = nil
		for _, one := range c.all {
			if !one.succeeded.Load() {
				stuck = append(stuck, fmt.Errorf("%s: client %d has no success within %v; its last error: %v", one.workload, one.id, within, one.lastError.Load()))
			}
		}
		return stuck == nil
	})
	return errors.Join(stuck...)
}

// AwaitEnough returns when the clients have done so much that this one test is meaningful.
func (c *Clients) AwaitEnough() {
	for what, isEnough := range c.enough {
		if !await(timeout, isEnough) {
			c.t.Errorf("waited %v for enough %s to check", timeout, what)
		}
	}
}

// Stop returns when all clients have finished their operations.
func (c *Clients) Stop() {
	c.cancel()
	c.running.Wait()
}

// Check stops the clients, and runs the checkers.  All nodes must be up.
func (c *Clients) Check() {
	c.Stop()
	for _, check := range c.checks {
		check()
	}
	CheckStates(c.t, c.config)
}

// await polls isDone, and reports whether it became true in time.
func await(within time.Duration, isDone func() bool) bool {
	for end := time.Now().Add(within); !isDone(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(end) {
			return false
		}
	}
	return true
}

// client is one sequential program of a workload.
type client struct {
	Config
	workload string
	id       int // counts the workload's clients from 0
	random   *rand.Rand

	succeeded atomic.Bool
	lastError atomic.Value // string
}

// pause waits before the next operation, and returns false when ctx has ended.  pace keeps histories
// as short as their checker needs them.
func (c *client) pause(ctx context.Context, pace time.Duration) bool {
	if c.Think > 0 {
		pace += time.Duration(c.random.Int64N(int64(2 * c.Think)))
	}
	return deadline.Sleep(ctx, pace)
}

// note records the outcome of an operation for the liveness check, and reports whether it succeeded.
func (c *client) note(err error) bool {
	if err == nil {
		c.succeeded.Store(true)
	} else {
		c.lastError.Store(err.Error())
	}
	return err == nil
}
