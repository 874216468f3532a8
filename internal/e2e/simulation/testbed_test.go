package simulation

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"runtime/pprof"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/chanlock"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e/workload"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/simnet"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// clientHost has all clients.  No address of the simulation ever gets a socket.  They are loopback
// addresses because nodes then need neither certificates nor an ACL.
const clientHost = "127.0.2.1"

// testbed is everything in one schedule.
type testbed struct {
	t       *testing.T
	log     *slog.Logger
	logFile io.Writer
	net     *simnet.Network
	profile cluster.Profile

	machines   []*machine
	members    []*member
	replicas   []*goReplica
	replicated []string // names of objects
	config     workload.Config
	clients    *workload.Clients
	admin      *naming.Client

	control   chanlock.Mutex // held while a process starts or ends; one goroutine at a time may call synctest.Wait
	running   sync.WaitGroup
	replacing atomic.Bool // a node is being replaced
	filled    atomic.Bool // a disk was full in this round

	clockJumped atomic.Bool // in this schedule

	redefining atomic.Bool            // a member is out of its object
	started    sync.Map               // ids of the calls of Add at the object "primary"
	repeated   atomic.Pointer[string] // one of them that has started twice
}

// startTestbed returns a cluster that is ready, and stops with the test.  Its size is one of sizes.
func startTestbed(t *testing.T, d dice, dir string, sizes ...int) *testbed {
	w := newTestbed(t, d, dir, sizes...)
	w.start()
	return w
}

// newTestbed returns a cluster whose nodes have not started yet.
func newTestbed(t *testing.T, d dice, dir string, sizes ...int) *testbed {
	logFile, err := os.Create(filepath.Join(dir, "log.txt"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { logFile.Close() })
	w := &testbed{
		t: t, logFile: logFile, log: slog.New(slog.NewTextHandler(logFile, nil)),
		net:     simnet.New(d.Uint64(), d.between(100*time.Microsecond, 5*time.Millisecond)),
		profile: pick(d, cluster.ProfileLAN, cluster.ProfileDefault),
	}
	w.config = workload.Config{
		Proxy: core.ProxyOptions{Dial: w.net.Start(clientHost).Dial},
		Seed:  d.Uint64(), Think: d.between(100*time.Millisecond, 500*time.Millisecond), Deadlines: true, Artifacts: dir,
		ClockError: w.clockError,
	}
	for i := range pick(d, sizes...) {
		m := newMachine(w, i+1, d.split())
		w.machines, w.config.Nodes = append(w.machines, m), append(w.config.Nodes, m.address(pyroPort))
	}
	t.Cleanup(w.stop)
	w.log.Info("world", "nodes", len(w.machines), "profile", w.profile, "think", w.config.Think)
	w.admin, w.clients = w.config.Naming(t), workload.New(t, w.config)
	return w
}

func (w *testbed) start() {
	for _, m := range w.machines {
		m.kill()()
	}
	w.awaitReady()
}

// clockError is what docs/operate/deploy.md#clocks allows: a leader goes by a clock that is up to 10 s off, both when a
// job is published and when it is due.
func (w *testbed) clockError() time.Duration {
	if w.clockJumped.Load() {
		return 20 * time.Second
	}
	return 0
}

func (w *testbed) stop() {
	w.admin.Close()
	for _, m := range w.machines {
		m.kill()
	}
	for _, m := range w.members {
		m.kill()
	}
	for _, r := range w.replicas {
		r.stop(false)
	}
	w.running.Wait()
	time.Sleep(10 * time.Minute) // synctest reports the goroutines that are left after all timeouts
}

// must ends the schedule after an error, and keeps the stacks, which show who waits for what.
func (w *testbed) must(what string, err error) {
	w.t.Helper()
	if err != nil {
		w.log.Error("VIOLATION", "what", what, "err", err)
		var stacks bytes.Buffer
		pprof.Lookup("goroutine").WriteTo(&stacks, 1)
		w.t.Fatalf("%s: %v", what, errors.Join(err, os.WriteFile(filepath.Join(w.config.Artifacts, "goroutines.txt"), stacks.Bytes(), 0o666)))
	}
}

// awaitReady returns when all nodes are ready voters, and serve.
func (w *testbed) awaitReady() {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), recoveryTimeout)
	defer cancel()
	for _, m := range w.machines {
		w.must(m.name+" does not recover", retry(ctx, m.ready))
		w.must(m.name+" does not serve replicated objects", retry(ctx, func(ctx context.Context) error { return w.callThrough(ctx, m) }))
	}
	w.replacing.Store(false)
}

// retry calls f until it succeeds or ctx ends.
func retry(ctx context.Context, f func(context.Context) error) error {
	for {
		if err := f(ctx); err == nil || !deadline.Sleep(ctx, 100*time.Millisecond) {
			return err
		}
	}
}
