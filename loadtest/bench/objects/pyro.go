package main

import (
	"context"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
)

// pyroCluster is three nodes with default settings, and three Python servers.
type pyroCluster struct {
	settings
	mode    string // how "pyro-cluster replicate" runs stock Pyro5 servers; empty for the Python package
	nodes   spawn.Cluster
	servers processes
	uri     python.URI
}

func (p *pyroCluster) start(ctx context.Context, dir string) (err error) {
	p.nodes = spawn.Cluster{Program: p.Program, Dir: dir, Profile: "default"}
	if err := p.nodes.Start(ctx, 3); err != nil {
		return err
	}
	if p.uri, err = python.ParseURI("PYRO:counter@" + p.nodes.Addresses()[0]); err != nil {
		return err
	}
	ns := strings.Join(p.nodes.Addresses(), ",")
	script := []string{filepath.Join(dir, "pyro_counter.py")}
	if p.mode == "" {
		script = append(script, ns)
	}
	replicate := []string{"replicate", "counter", "--ns", ns, "--mode", p.mode, "--state", "get_state,set_state"}
	for range 3 {
		server, err := p.servers.launch("counter", exec.Command(p.python, script...))
		if err != nil {
			return err
		}
		uri, err := server.Line(ctx, "ready ")
		if err != nil {
			return err
		}
		replicate = append(replicate, uri)
	}
	if p.mode != "" {
		if _, err := output(exec.CommandContext(ctx, p.Program, replicate...)); err != nil {
			return err
		}
	}
	_, err = read(ctx, p)
	return err
}

func (p *pyroCluster) stop() {
	p.servers.stop()
	p.nodes.Stop(syscall.SIGKILL)
}

func (p *pyroCluster) connect() counter { return pyroClient{core.NewProxy(p.uri, core.ProxyOptions{})} }

type pyroClient struct{ *core.Proxy }

func (c pyroClient) add(ctx context.Context, n int64) (value int64, err error) {
	err = c.Call(ctx, "add", &value, n)
	return value, err
}
