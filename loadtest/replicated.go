package loadtest

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/internal/node/conductor"
	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/counter"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/replica"
)

// CounterOptions configure [ServeCounter].
type CounterOptions struct {
	Nodes        []string // host:port of each node
	Port         int      // listening port on 127.0.0.1
	Advertise    string   // host:port for clients, if it differs from the listening address
	Primary      bool     // see [replica.Options]
	PaddingBytes int      // bytes added to the state

	TLS   *tls.Config       // server configuration; nil means plain TCP
	Names core.ProxyOptions // options for the connections to the nodes
}

// ServeCounter serves a Go replica of the counter that "--spawn replicated=3" calls, until ctx
// ends.  ready receives the URI once the replica accepts calls.
func ServeCounter(ctx context.Context, opts CounterOptions, ready func(python.URI)) error {
	c := &counter.Counter{Padding: strings.Repeat("x", max(opts.PaddingBytes, 0))}
	return counter.Serve(ctx, c, spawnedGroup, replica.Options{
		Primary: opts.Primary,
		Nodes:   opts.Nodes,
		Address: net.JoinHostPort("127.0.0.1", strconv.Itoa(opts.Port)),
		Daemon:  core.DaemonOptions{Advertise: opts.Advertise, TLS: opts.TLS},
		Client:  naming.ClientOptions{Proxy: opts.Names},
		Ready:   func(uris map[string]python.URI) { ready(uris[spawnedGroup]) },
	})
}

// ServeCounterAs is [ServeCounter] for an external deployment: it serves a replica under any name
// and with any options, for a run with [Settings].Replicated.
func ServeCounterAs(ctx context.Context, name string, opts replica.Options) error {
	return counter.Serve(ctx, new(counter.Counter), name, opts)
}

// checkReplicated refuses settings that the replicated counter does not support, and workloads that
// need the counter when the target is something else.
func (c *Config) checkReplicated() error {
	if c.Spawn != "" && c.spawn == nil {
		return nil // parseSpawn has reported the error
	}
	var errs []error
	if c.Replicated && (c.Spawn != "" || c.Call != "") {
		errs = append(errs, errors.New("--replicated describes TARGET, so it excludes --call and --spawn: to start a counter, give --spawn replicated=3"))
	}
	for _, w := range c.works {
		switch {
		case !c.replicated() && w.Kind == workRead:
			errs = append(errs, errors.New("--work read needs a replicated counter: give --spawn replicated=3 or replicated-python=3, or a TARGET with --replicated"))
		case c.replicated() && (w.Kind == workEcho || w.Kind == workOneway):
			errs = append(errs, fmt.Errorf("--work %s: a replicated counter has add and read", w))
		}
	}
	if c.replicated() && c.Contract != contractPlain {
		errs = append(errs, fmt.Errorf("--contract %s: a replicated counter declares its own contracts: leave it out", c.Contract))
	}
	return errors.Join(errs...)
}

// statusPoll is the interval for polling the status of the counter's members.
const statusPoll = 20 * time.Millisecond

// replicate combines the Python servers into one replicated object, and waits until all of them are
// in sync.  Servers that use pyro_cluster define the object themselves.
func (w *testbed) replicate(ctx context.Context) error {
	if !w.cfg.spawn.Package {
		d := conductor.Definition{Get: counter.GetState, Set: counter.SetState, Read: counter.ReadOnly(), Mode: conductor.Mode(w.cfg.spawn.Mode)}
		for _, s := range w.servers {
			d.Members = append(d.Members, "PYRO:"+spawnedGroup+"@"+s.address())
		}
		definition, err := json.Marshal(d)
		if err != nil {
			return err
		}
		if _, err := w.askReplicator(ctx, "replicate", spawnedGroup, string(definition)); err != nil {
			return fmt.Errorf("replicate the counter: %w", err)
		}
	}
	return poll(ctx, func(ctx context.Context) error {
		status, err := w.askReplicator(ctx, "status", spawnedGroup)
		if err != nil {
			return err
		}
		if string(cmp.Or(status.Mode, conductor.ModeActive)) != w.cfg.spawn.Mode || len(status.Members) != len(w.servers) {
			return fmt.Errorf("the counter has mode %q and %d members, want %q and %d", status.Mode, len(status.Members), w.cfg.spawn.Mode, len(w.servers))
		}
		for _, m := range status.Members {
			if !m.InStep {
				return fmt.Errorf("member %s is not in sync: %s", m.URI, m.Trouble)
			}
		}
		return nil
	})
}

// askReplicator calls a method of the replicator on any node.  The method must return the status of
// an object.
func (w *testbed) askReplicator(ctx context.Context, method string, args ...any) (*conductor.Status, error) {
	return callReplicator(ctx, w.nodes.Addresses(), w.proxy, method, args...)
}

func callReplicator(ctx context.Context, addresses []string, proxy core.ProxyOptions, method string, args ...any) (*conductor.Status, error) {
	nodes, err := onNodes(conductor.ObjectID, addresses)
	if err != nil {
		return nil, err
	}
	replicator := failover.New(conductor.ObjectID, nodes, failover.Options{
		Contracts: map[string]expose.Contract{"replicate": expose.Idempotent, "status": expose.ReadOnly}, CallTimeout: startTimeout, AttemptTimeout: startTimeout,
		Proxy: proxy,
	})
	defer replicator.Close()
	var text string
	if err := replicator.Call(ctx, method, &text, args...); err != nil {
		return nil, err
	}
	status := new(conductor.Status)
	return status, json.Unmarshal([]byte(text), status)
}

// poll calls try until it succeeds, for up to startTimeout.  It returns the last error that is not
// caused by that timeout.
func poll(ctx context.Context, try func(context.Context) error) (last error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for {
		err := try(ctx)
		if err == nil || last == nil || !deadline.HasEnded(ctx) {
			last = err
		}
		if err == nil || !deadline.Sleep(ctx, statusPoll) {
			return last
		}
	}
}
