package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/gateway"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/server"
)

const (
	devNodes = 3
	devStep  = 100 // port offset from one node to the next
)

// dev is a whole cluster in one process: real nodes with real raft over TCP, and a group of demo
// replicas.
type dev struct {
	env     *env.Env
	port    int
	dataDir string // empty means a temporary one
	log     string
	format  string // the log format
	pprof   bool
	pickle  bool // --accept-pickle
	out     io.Writer
}

func newDev(e *env.Env) *cobra.Command {
	d := &dev{env: e, log: "error", format: "text"}
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Run three nodes and a demo object group in this process",
		Long: `dev runs a cluster of three nodes in one process.  Each node has its own data directory, and the nodes run real Raft over TCP.  dev also starts
the object group "jokegen" with three replicas.  It prints some commands to try, and a line that begins with "ready" once calls work through every node.

If --port is P, the nodes' Pyro ports are P, P+100 and P+200.  Each node uses the three ports after its Pyro port for UDP, Raft and HTTP.`,
		Example: "  pyro-cluster dev\n  pyro-cluster dev --port 19090 --data-dir ./data",
		Args:    env.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			defer env.AsService(cmd)()
			d.out = cmd.OutOrStdout()
			return d.run(cmd)
		},
	}
	flags := cmd.Flags()
	flags.IntVar(&d.port, "port", python.DefaultPort, "Pyro `port` of the first node")
	flags.StringVar(&d.dataDir, "data-dir", "", "data `directory`, which is kept and reused at the next start (default: a temporary directory)")
	flags.Var(env.Choice(&d.log, "debug", "info", "warn", "error"), "log-level", "minimum log level")
	flags.Var(env.Choice(&d.format, "text", "json"), "log-format", "format of log messages")
	flags.BoolVar(&d.pprof, "pprof", false, "serve Go runtime profiles under /debug/pprof on the HTTP ports")
	flags.BoolVar(&d.pickle, "accept-pickle", false, acceptPickleUsage)
	return env.Without(cmd, append(env.SecurityFlags, "ns", "output")...)
}

func (d *dev) run(cmd *cobra.Command) (err error) {
	if last := d.port + (devNodes-1)*devStep + 3; d.port < 1 || last > 65535 {
		return env.UsageError(fmt.Errorf("--port is %d, and ports up to %d are needed", d.port, last), "give a port from 1 to 65332")
	}
	began := time.Now()
	kept := d.dataDir != ""
	if !kept {
		if d.dataDir, err = os.MkdirTemp("", "pyro-cluster-dev-"); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, os.RemoveAll(d.dataDir)) }()
	}
	nodes, err := d.bind(cmd)
	if err != nil {
		return err
	}
	defer closeAll(nodes)
	if kept {
		if err := d.claimDir(); err != nil {
			return err
		}
	}
	return d.serve(cmd.Context(), nodes, began)
}

// address is the Pyro host:port of node i.
func (d *dev) address(i int) string { return join("localhost", d.port+i*devStep) }

func (d *dev) addresses() []string {
	list := make([]string, devNodes)
	for i := range list {
		list[i] = d.address(i)
	}
	return list
}

// bind binds the sockets of all nodes before anything is written.
func (d *dev) bind(cmd *cobra.Command) ([]*server.Node, error) {
	log, about := nodeLog(cmd, d.log, d.format)
	spans := d.env.Traces.LogTo(log).Provider()
	peers := make([]string, devNodes)
	for i := range peers {
		peers[i] = join("localhost", d.port+i*devStep+2)
	}
	var nodes []*server.Node
	for i := range devNodes {
		name, port := fmt.Sprintf("node%d", i+1), d.port+i*devStep
		web := &server.HTTPConfig{Port: port + 3, Gateway: &gateway.Options{Expose: gateway.DefaultExpose + "|" + demoGroup}}
		if d.pprof {
			web.Profiler = profiler()
		}
		n, err := server.New(server.Config{
			DataDir: filepath.Join(d.dataDir, name), Name: name, Expect: devNodes, Join: peers, Profile: cluster.ProfileLAN,
			Port: port, BroadcastPort: port + 1, RaftPort: port + 2, RaftAdvertise: peers[i], HTTP: web,
			AcceptPickle: d.pickle, ReplaceDeadNodes: never,
			Logger: log, TracerProvider: spans, Version: programVersion(), Support: about,
		})
		if err != nil {
			closeAll(nodes)
			err = nodeError(err, env.ExitFailed)
			if f, ok := errors.AsType[*env.Failure](err); ok {
				f.Hint = fmt.Sprintf("stop its user, or choose another --port; %d to %d are needed", d.port, d.port+(devNodes-1)*devStep+3)
			}
			return nil, err
		}
		nodes = append(nodes, n)
	}
	return nodes, nil
}

func closeAll(nodes []*server.Node) {
	for _, n := range nodes {
		n.Close()
	}
}

// claimDir records the port in the directory.  The nodes know each other by address, and would not find
// each other if all three moved.
func (d *dev) claimDir() error {
	var kept struct {
		Port int `json:"port"`
	}
	file := filepath.Join(d.dataDir, "dev.json")
	text, err := os.ReadFile(file)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if err := os.MkdirAll(d.dataDir, 0o700); err != nil {
			return err
		}
		kept.Port = d.port
		text, err := json.Marshal(kept)
		if err != nil {
			return err
		}
		return os.WriteFile(file, append(text, '\n'), 0o600)
	case err != nil:
		return err
	}
	if err := json.Unmarshal(text, &kept); err != nil {
		return env.Fail(env.ExitDamaged, fmt.Errorf("read %s: %w", file, err), "choose another --data-dir")
	}
	if kept.Port != d.port {
		return env.UsageError(fmt.Errorf("%s belongs to a cluster on port %d", d.dataDir, kept.Port), fmt.Sprintf("give --port %d, or another --data-dir", kept.Port))
	}
	return nil
}

// serve runs everything until ctx ends or a part fails.
func (d *dev) serve(ctx context.Context, nodes []*server.Node, began time.Time) error {
	running, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var all sync.WaitGroup
	loaded, done := tuneProcess()
	defer done()
	loaded() // there is little to load
	for _, n := range nodes {
		all.Go(func() {
			if err := n.Run(running); err != nil {
				fail(nodeError(err, env.ExitFailed))
			}
		})
	}
	fmt.Fprintf(d.out, "three nodes: %s (data in %s)\n", strings.Join(d.addresses(), ", "), d.dataDir)
	err := d.serveDemo(running, fail, nodes, began)
	fail(err) // stop the nodes too
	all.Wait()
	if ctx.Err() != nil { // a stop request is no error, even during startup
		return nil
	}
	return context.Cause(running)
}

// serveDemo serves the replicas of the demo group, and prints when everything works.
func (d *dev) serveDemo(ctx context.Context, fail context.CancelCauseFunc, nodes []*server.Node, began time.Time) error {
	var serving sync.WaitGroup
	defer serving.Wait()
	members := make(map[string]python.URI, devNodes)
	for i := range devNodes {
		// The ids are the same in every run, so joining replaces the members that an earlier run left
		// in a kept directory.
		id := fmt.Sprintf("replica-%d", i+1)
		daemon, uri, err := newReplica(id, d.env.Traces)
		if err != nil {
			return err
		}
		// Nobody is left to call when the command ends, so the replicas stop at once instead of
		// draining.
		defer daemon.Close()
		serving.Go(func() {
			if err := daemon.Serve(context.WithoutCancel(ctx)); err != nil {
				fail(fmt.Errorf("serve %s: %w", id, err))
			}
		})
		members[id] = uri
	}
	if err := d.start(ctx, members, nodes); err != nil {
		return err
	}
	d.printReady(time.Since(began))
	<-ctx.Done()
	return nil
}

// start waits for the nodes, makes the replicas members of the group, and checks that calls work
// through each node.
func (d *dev) start(ctx context.Context, members map[string]python.URI, nodes []*server.Node) error {
	ctx, cancel := context.WithTimeout(ctx, d.env.Timeout)
	defer cancel()
	for _, n := range nodes {
		if err := n.Ready(ctx); errors.Is(err, server.ErrStopped) {
			<-ctx.Done() // the node's goroutine is about to report the cause
			return context.Cause(ctx)
		} else if err != nil {
			return err
		}
	}
	c, err := d.env.ClientOf(d.addresses())
	if err != nil {
		return err
	}
	defer c.Close()
	for id, uri := range members {
		if _, err := c.Join(ctx, demoGroup, uri, naming.JoinOptions{Member: id}); err != nil {
			return fmt.Errorf("join %s: %w", demoGroup, env.NamingError(err, d.addresses()))
		}
	}
	fmt.Fprintf(d.out, "object group %s: %d replicas\n", demoGroup, len(members))
	for i := range devNodes {
		if err := checkNode(ctx, d.env, d.address(i)); err != nil {
			return err
		}
	}
	return nil
}

func (d *dev) printReady(took time.Duration) {
	all := strings.Join(d.addresses(), ",")
	fmt.Fprintf(d.out, `ready after %d ms: calls work through each node

http://localhost:%[5]d/ shows the cluster, its names and its calls.

Try, in another terminal:

  %[7]s call PYRONAME:%[2]s@%[3]s joke Irmen
  %[7]s ns members %[2]s --ns %[3]s
  %[7]s cluster members --ns %[3]s
  curl 'http://localhost:%[5]d/pyro/%[2]s/joke?name=Irmen'
  curl 'http://localhost:%[5]d/readyz?verbose'
  curl http://localhost:%[5]d/metrics

Python (pip install Pyro5):

  from Pyro5.api import Proxy
  print(Proxy("PYRONAME:%[2]s@%[4]s").joke("Irmen"))

Go:

  names, err := naming.NewClient([]string{"%[6]s"}, naming.ClientOptions{})
  jokes := failover.New("%[2]s", names, failover.Options{})
  var joke string
  err = jokes.Call(ctx, "joke", &joke, "Irmen")

Ctrl-C stops it.
`, took.Milliseconds(), demoGroup, all, d.address(0), d.port+3, strings.Join(d.addresses(), `", "`),
		os.Args[0]) // the program may not be on the PATH
}
