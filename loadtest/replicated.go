package loadtest

import (
	"cmp"
	"context"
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
	"github.com/pyro-cluster/pyro-cluster/internal/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/counter"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/replica"
	"github.com/pyro-cluster/pyro-cluster/replica/conductor"
)

// CounterOptions configure [ServeCounter].
type CounterOptions struct {
	Nodes        []string // host:port of each node
	Port         int      // listening port on 127.0.0.1
	Advertise    string   // host:port for clients, if it differs from the listening address
	Primary      bool     // see [replica.Options]
	PaddingBytes int      // bytes added to the state
}

// ServeCounter serves a Go replica of the counter that "--spawn replicated=3" calls, until ctx
// ends.  ready receives the URI once the replica accepts calls.
func ServeCounter(ctx context.Context, opts CounterOptions, ready func(python.URI)) error {
	c := &counter.Counter{Padding: strings.Repeat("x", max(opts.PaddingBytes, 0))}
	return counter.Serve(ctx, c, spawnedGroup, replica.Options{Primary: opts.Primary, ServeOptions: naming.ServeOptions{
		Nodes:   opts.Nodes,
		Address: net.JoinHostPort("127.0.0.1", strconv.Itoa(opts.Port)),
		Daemon:  core.DaemonOptions{Advertise: opts.Advertise},
		Ready:   func(uris map[string]python.URI) { ready(uris[spawnedGroup]) },
	}})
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
	return callReplicator(ctx, w.nodes.Addresses(), core.ProxyOptions{}, method, args...)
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

// servers returns the processes that serve an external target.  They are the members of its group,
// except for an object that the nodes replicate: its name resolves to the nodes themselves.
func (t *target) servers(ctx context.Context) ([]failover.Member, error) {
	members, err := t.members(ctx)
	c := t.cfg
	if err != nil || c.ref.Protocol != "PYRONAME" || (!c.Replicated && c.Call == "" && !c.hasScript()) {
		return members, err
	}
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	status, err := callReplicator(ctx, c.NS, c.Nodes, "status", c.ref.Object)
	switch {
	case errors.Is(err, python.NamingError), err != nil && !c.Replicated: // --call also works with a name server that has no replicator
		return members, nil
	case err != nil:
		return nil, fmt.Errorf("get the replicas of %s: %w", c.ref.Object, err)
	}
	return membersOf(status)
}

// membersOf returns the members of a replicated object.  Those that are in sync count as alive.
func membersOf(status *conductor.Status) ([]failover.Member, error) {
	var members []failover.Member
	for _, m := range status.Members {
		uri, err := python.ParseURI(m.URI)
		if err != nil {
			return nil, err
		}
		_, address := uri.Address()
		members = append(members, failover.Member{ID: address, URI: uri, Alive: m.InStep, Standby: status.Mode == conductor.ModePrimary && !m.Primary})
	}
	return members, nil
}

// primaryOf returns the only member that is not a standby.
func primaryOf(members []failover.Member) (id string, ok bool) {
	active := 0
	for _, m := range members {
		if m.Alive && !m.Standby {
			id = m.ID
			active++
		}
	}
	return id, active == 1
}

// poll calls try until it succeeds, for up to startTimeout.  It returns the last error that is not
// caused by that timeout.
func poll(ctx context.Context, try func(context.Context) error) (last error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for {
		err := try(ctx)
		if err == nil || last == nil || ctx.Err() == nil {
			last = err
		}
		if err == nil || !deadline.Sleep(ctx, statusPoll) {
			return last
		}
	}
}

// primary returns the name of the server that runs the counter's calls.  It waits while another
// member takes over from one that a fault has hit.
func (w testbedInjector) primary(ctx context.Context) (names []string, err error) {
	err = poll(ctx, func(ctx context.Context) error {
		uris, err := w.primaryURIs(ctx)
		if err != nil {
			return fmt.Errorf("find the primary: %w", err)
		}
		names = nil
		for _, s := range w.servers {
			for _, uri := range uris {
				if strings.HasSuffix(uri, "@"+s.address()) {
					names = append(names, s.name)
				}
			}
		}
		names, err = someOf(w.running(names), "no primary runs")
		return err
	})
	return names, err
}

func (w testbedInjector) primaryURIs(ctx context.Context) (uris []string, err error) {
	if w.cfg.spawn.Python == 0 {
		g, err := w.names.Group(ctx, spawnedGroup)
		for _, m := range g.Members {
			if !m.Standby {
				uris = append(uris, m.URI.String())
			}
		}
		return uris, err
	}
	status, err := w.askReplicator(ctx, "status", spawnedGroup)
	if err != nil {
		return nil, err
	}
	for _, m := range status.Members {
		if m.Primary {
			uris = append(uris, m.URI)
		}
	}
	return uris, nil
}
