//go:build linux

package main

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/certs"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/host"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/loadtest/bench/internal/measure"
	"github.com/pyro-cluster/pyro-cluster/loadtest/bench/internal/pki"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// callPause is the time between two calls of a caller.
const callPause = 20 * time.Millisecond

var pyroSystem = system{
	newCluster: func() cluster { return &pyroCluster{} },
	programs:   map[role]func(context.Context, *program) error{server: pyroServer, client: pyroClient, caller: pyroCaller},
}

type pyroCluster struct {
	spawn.Cluster
	admin *naming.Client
}

func (c *pyroCluster) start(ctx context.Context, s settings, dir string, keys pki.Dir) error {
	c.Cluster = spawn.Cluster{Program: s.Program, Dir: dir, Profile: "default", Flags: keys.NodeFlags()}
	if err := c.Start(ctx, nodeCount); err != nil {
		return err
	}
	files, err := certs.Open(keys.Files("program"))
	if err != nil {
		return err
	}
	c.admin, err = naming.NewClient(c.Addresses(), pyroOptions(files))
	return err
}

func (c *pyroCluster) stop() {
	if c.admin != nil {
		c.admin.Close()
	}
	c.Stop(syscall.SIGKILL)
}

func (c *pyroCluster) leader(ctx context.Context) (int, error) {
	nodes, err := c.admin.Operator.Nodes(ctx)
	if err != nil {
		return 0, err
	}
	for _, n := range nodes {
		i := c.Index(n.PyroAddress)
		if n.Role == naming.RoleLeader && i >= 0 {
			return i, nil
		}
	}
	return 0, errors.New("no leader")
}

func (c *pyroCluster) members(ctx context.Context) (ids []string, revision uint64, err error) {
	revision, err = c.admin.Revision(ctx)
	if err != nil {
		return nil, 0, err
	}
	members, err := c.admin.Members(ctx, group)
	for _, m := range members {
		ids = append(ids, m.ID)
	}
	return ids, revision, err
}

func (c *pyroCluster) lost(ctx context.Context, ids []string, revision uint64) (int, error) {
	changes, err := c.admin.History(ctx, naming.WatchOptions{Name: group, After: revision})
	left := map[string]bool{}
	for _, change := range changes {
		if change.Action == "left" && slices.Contains(ids, change.Member) {
			left[change.Member] = true
		}
	}
	return len(left), err
}

func pyroOptions(files *certs.Files) naming.ClientOptions {
	return naming.ClientOptions{Proxy: core.ProxyOptions{TLSSource: files.Config}}
}

type adder struct{}

func (adder) Add(a, b int) int { return a + b }

func pyroServer(ctx context.Context, p *program) error {
	if p.countsChecks {
		ctx = host.With(ctx, &host.Simulated{Listen: p.listen})
	}
	return naming.Serve(ctx, map[string]any{group: adder{}}, naming.ServeOptions{
		Address: "127.0.0.1:0",
		Daemon:  core.DaemonOptions{TLS: p.certs.Server()},
		Nodes:   p.nodes,
		Client:  pyroOptions(p.certs),
		Group:   &naming.JoinOptions{},
		Ready:   func(map[string]python.URI) { p.ready() },
	})
}

// pyroClient keeps a long poll open, as a proxy does while it is in use.  It makes no calls, which
// would cost the nodes nothing, but would compete with them for CPU.
func pyroClient(ctx context.Context, p *program) error {
	opts := pyroOptions(p.certs)
	opts.Proxy.Dial = p.dial
	names, err := naming.NewClient(p.nodes, opts)
	if err != nil {
		return err
	}
	defer names.Close()
	var version uint64
	for ctx.Err() == nil {
		g, err := names.GroupAfter(ctx, group, version)
		if err != nil {
			measure.Sleep(ctx, retryPause)
			continue
		}
		version = g.Version
		alive := 0
		for _, m := range g.Members {
			if m.Alive {
				alive++
			}
		}
		p.knows(alive)
	}
	return nil
}

func pyroCaller(ctx context.Context, p *program) error {
	opts := pyroOptions(p.certs)
	names, err := naming.NewClient(p.nodes, opts)
	if err != nil {
		return err
	}
	defer names.Close()
	proxy := failover.New(group, names, failover.Options{Proxy: opts.Proxy})
	defer proxy.Close()
	for measure.Sleep(ctx, callPause) {
		if err := proxy.Call(ctx, "add", nil, 1, 2); err != nil {
			p.noteError(err)
			p.add(failedCalls, 1)
		}
		p.add(calls, 1)
		p.ready()
	}
	return nil
}
