package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/loadtest/bench/internal/measure"
	"github.com/pyro-cluster/pyro-cluster/loadtest/bench/internal/pki"
)

const (
	grpcName = "grpc-go"
	pyroName = "pyro-cluster"

	identity     = "program" // the name in the certificate of clients and servers
	serveCommand = "serve"
	readyPrefix  = "serving at "
)

// system is one of the compared systems.
type system struct {
	// serve runs a server until ctx ends.  It calls announce once the server is ready.
	serve   func(ctx context.Context, config serverConfig) error
	connect func(context.Context, *deployment) (client, error)
}

var systems = map[string]system{
	grpcName: {serveGRPC, connectGRPC},
	pyroName: {servePyro, connectPyro},
}

// client calls all servers of a deployment.  It is safe for concurrent use.
type client interface {
	// add returns the sum of a, b and the index of the server that has answered.
	add(ctx context.Context, a, b int64) (int64, error)
	Close() error
}

// site says how both systems are deployed.
type site struct {
	name     string
	servers  int64
	isSecure bool
}

var sites = []site{
	{"one server", 1, false},
	{"three servers, mTLS", 3, true},
}

// deployment has the processes of one system.
type deployment struct {
	site      site
	dir       *spawn.Dir
	keys      pki.Dir // empty without TLS
	nodes     spawn.Cluster
	servers   []*spawn.Process
	addresses []string
}

// start launches the processes of a system.  The caller calls stop, also after an error.
func (d *deployment) start(ctx context.Context, program, system string) (err error) {
	ctx, cancel := context.WithTimeout(ctx, measure.Timeout)
	defer cancel()
	d.dir, err = spawn.TempDir("production")
	if err != nil {
		return err
	}
	if d.site.isSecure {
		d.keys = pki.Dir(filepath.Join(d.dir.Path, "pki"))
		if err := d.keys.Create(ctx, program); err != nil {
			return err
		}
	}
	if system == pyroName {
		if err := d.startNode(ctx, program); err != nil {
			return err
		}
	}
	for i := range d.site.servers {
		config := serverConfig{System: system, Index: i, Keys: d.keys, Nodes: d.nodes.Addresses()}
		if err := d.startServer(ctx, config); err != nil {
			return err
		}
	}
	return nil
}

// startNode starts the name server.  One node is enough, since calls do not pass through it.
func (d *deployment) startNode(ctx context.Context, program string) error {
	d.nodes = spawn.Cluster{Program: program, Dir: d.dir.Path, Profile: "default"}
	if d.site.isSecure {
		rules := filepath.Join(d.dir.Path, "rules.yaml")
		if err := os.WriteFile(rules, []byte("rules: [{who: "+identity+", may: all}]\n"), 0o600); err != nil {
			return err
		}
		d.nodes.Flags = append(d.keys.NodeFlags(), "--acl-file", rules)
	}
	return d.nodes.Start(ctx, 1)
}

// startServer starts this program as a server, and waits until it is ready.
func (d *deployment) startServer(ctx context.Context, config serverConfig) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	encoded, err := json.Marshal(config)
	if err != nil {
		return err
	}
	server, err := spawn.Start("server", exec.Command(self, serveCommand, string(encoded)))
	if err != nil {
		return err
	}
	d.servers = append(d.servers, server)
	address, err := server.Line(ctx, readyPrefix)
	if err != nil {
		return err
	}
	d.addresses = append(d.addresses, address)
	return nil
}

func (d *deployment) stop() {
	spawn.EndAll(syscall.SIGKILL, d.servers...)
	d.nodes.Stop(syscall.SIGKILL)
	if d.dir != nil {
		d.dir.Remove()
	}
}

// serverConfig is the argument of a server's process, in JSON.
type serverConfig struct {
	System string
	Index  int64
	Keys   pki.Dir // empty without TLS
	Nodes  []string
}

// runServer is the process that startServer starts.
func runServer(ctx context.Context, encoded string) error {
	var config serverConfig
	if err := json.Unmarshal([]byte(encoded), &config); err != nil {
		return err
	}
	return systems[config.System].serve(ctx, config)
}

// announce tells startServer that this server is ready.
func announce(address string) { fmt.Println(readyPrefix + address) }
