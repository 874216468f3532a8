package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/host"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/replica"
	"github.com/pyro-cluster/pyro-cluster/server"
	"github.com/pyro-cluster/pyro-cluster/server/servertest"
)

// site is a cluster with data that no remedy may lose: a name, the topic "orders", and a replicated Go
// object in each mode.
type site struct {
	t        *testing.T
	remedy   remedy
	cluster  *servertest.Cluster
	machines map[string]*machine // by the name of the node

	subject string // the group, object or topic that has the problem
	advice  string // what the status has printed

	writes   int               // how many writes each object and the topic have acknowledged
	replicas map[string]func() // stops the replica of an object
}

// tallies are the replicated Go objects of a site, and whether each is in primary mode.
var tallies = map[string]bool{"Active": false, "primary": true}

const keptURI = "PYRO:kept@localhost:7000"

func newSite(t *testing.T, r remedy) *site {
	s := &site{t: t, remedy: r, machines: map[string]*machine{}, replicas: map[string]func(){}}
	s.cluster = servertest.Start(t, max(r.nodes, 1), func(_ int, cfg *server.Config) {
		cfg.Profile = cluster.ProfileWAN // many clusters run at once, and none should lose its leader for that
		s.machines[cfg.Name] = newMachine(t, cfg.DataDir)
		if r.configure != nil {
			r.configure(cfg)
		}
	})
	s.must("ns", "register", "kept", keptURI)
	s.must("events", "create", "orders")
	for name := range tallies {
		s.startReplica(name)
	}
	s.write()
	s.write()
	return s
}

func (s *site) cli(args ...string) result {
	s.t.Helper()
	return cli(s.t, append(args, "--ns", strings.Join(s.cluster.Addrs(), ","))...)
}

func (s *site) must(args ...string) string {
	s.t.Helper()
	r := s.cli(append(args, "--timeout", deadline.String())...) // the other clusters may starve this one
	if r.code != env.ExitOK {
		s.t.Fatalf("%v: %+v", args, r)
	}
	return strings.TrimSpace(r.stdout)
}

// write adds to the topic and to each object.
func (s *site) write() {
	s.t.Helper()
	s.writes++
	s.must("events", "pub", "orders", fmt.Sprint("order-", s.writes))
	for name := range tallies {
		s.must("call", "PYRONAME:"+name, "add")
	}
}

// checkData verifies what was acknowledged.  New replicas must get it from the cluster alone.
func (s *site) checkData() {
	s.t.Helper()
	for name := range tallies {
		s.replicas[name]()
		s.startReplica(name)
	}
	s.write()
	for name := range tallies {
		if got := s.must("call", "PYRONAME:"+name, "total"); got != fmt.Sprint(s.writes) {
			s.t.Errorf("%s has %s of %d acknowledged calls", name, got, s.writes)
		}
	}
	if got := s.must("events", "replay", "orders"); strings.Count(got, "order-") != s.writes {
		s.t.Errorf("want %d acknowledged events, got %s", s.writes, got)
	}
	if got := s.must("ns", "lookup", "kept"); !strings.Contains(got, keptURI) {
		s.t.Errorf("the name is %q, want %s", got, keptURI)
	}
}

// serve runs a server until the test ends or stop is called, and returns when it has registered.
func (s *site) serve(name string, run func(context.Context, naming.ServeOptions) error) (uri python.URI, stop func()) {
	s.t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	ready, ended := make(chan python.URI, 1), make(chan struct{})
	var err error
	go func() {
		defer close(ended)
		err = run(ctx, naming.ServeOptions{
			Nodes: s.cluster.Addrs(), Group: &naming.JoinOptions{}, ShutdownTimeout: time.Second,
			Client: naming.ClientOptions{Logger: slog.New(slog.DiscardHandler)},
			Ready:  func(uris map[string]python.URI) { ready <- uris[name] },
		})
	}()
	stop = func() {
		cancel()
		<-ended
	}
	s.t.Cleanup(stop)
	select {
	case uri = <-ready:
	case <-ended:
		s.t.Fatalf("%s does not start: %v", name, err)
	case <-time.After(deadline):
		s.t.Fatalf("%s does not start within %v", name, deadline)
	}
	return uri, stop
}

func (s *site) startReplica(name string) {
	s.t.Helper()
	_, s.replicas[name] = s.serve(name, func(ctx context.Context, opts naming.ServeOptions) error {
		opts.Object.Contracts = map[string]expose.Contract{"total": expose.ReadOnly}
		return replica.Serve(ctx, name, new(tally), replica.Options{ServeOptions: opts, Primary: tallies[name], Logger: opts.Client.Logger})
	})
}

// tally is a replicated Go object that counts its calls.
type tally struct{ n int }

func (t *tally) Add()                       { t.n++ }
func (t *tally) Total() int                 { return t.n }
func (t *tally) Snapshot() ([]byte, error)  { return json.Marshal(t.n) }
func (t *tally) Restore(state []byte) error { return json.Unmarshal(state, &t.n) }

// follower returns a node that does not lead.
func (s *site) follower() *servertest.Node {
	nodes := s.cluster.Nodes()
	if s.cluster.Leader() == nodes[0] {
		return nodes[1]
	}
	return nodes[0]
}

// machine is the real one, except for the free space of its disk, a disk that hangs, and its clock.
type machine struct {
	dir     string
	foreign atomic.Int64 // bytes of other programs on the disk
	skew    atomic.Int64 // nanoseconds by which the clock is ahead
	hang    sync.RWMutex // writes wait while it is locked
}

const (
	diskBytes = 10 << 30
	// eventScale is how much a byte of events counts, so that a test can fill the disk with little.
	eventScale = 100_000
)

func newMachine(t *testing.T, dir string) *machine {
	m := &machine{dir: dir}
	t.Cleanup(host.Mount(dir, &host.Simulated{
		Listen: func(ctx context.Context, address string) (net.Listener, error) {
			return new(net.ListenConfig).Listen(ctx, "tcp", address)
		},
		Dial: new(net.Dialer).DialContext,
		Now:  func() time.Time { return time.Now().Add(time.Duration(m.skew.Load())) },
		Disk: m, SnapshotInterval: time.Minute, SnapshotThreshold: 8192, TrailingLogs: 8192,
	}))
	return m
}

func (m *machine) WriteAt(f *os.File, b []byte, offset int64) (int, error) {
	return f.WriteAt(b, offset)
}
func (m *machine) Sync(*os.File) error { return m.Commit("") }

func (m *machine) Commit(string) error {
	m.hang.RLock()
	defer m.hang.RUnlock()
	return nil
}

func (m *machine) Space() (size, free int64) {
	free = diskBytes - m.foreign.Load()
	for _, path := range m.eventFiles() {
		if info, err := os.Stat(path); err == nil {
			free -= info.Size() * eventScale
		}
	}
	return diskBytes, max(free, 0)
}

func (m *machine) eventFiles() (paths []string) {
	_ = filepath.WalkDir(filepath.Join(m.dir, "topics"), func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			paths = append(paths, path)
		}
		return nil // a file may be removed meanwhile
	})
	return paths
}
