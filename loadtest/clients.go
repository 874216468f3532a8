package loadtest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/pyclient"
)

// The libraries that can make the calls.
const (
	clientGo      = "go"
	clientThreads = "python-threads"
	clientAsyncio = "python-asyncio"
)

var clientNames = []string{clientGo, clientThreads, clientAsyncio}

// caller makes the calls of the workloads.
type caller interface {
	Call(ctx context.Context, method string, out any, args ...any) error
}

// pythonClients reports whether any calls are made in Python.
func (c *Config) pythonClients() bool {
	return slices.Contains(c.Client, clientThreads) || slices.Contains(c.Client, clientAsyncio)
}

// checkClients refuses settings that Python clients would ignore.
func (c *Config) checkClients() error {
	var errs []error
	for i, name := range c.Client {
		if !slices.Contains(clientNames, name) || slices.Contains(c.Client[:i], name) {
			errs = append(errs, fmt.Errorf("--client has %q: give %s, each once", name, strings.Join(clientNames, ", ")))
		}
	}
	if !c.pythonClients() {
		return errors.Join(errs...)
	}
	for _, setting := range []struct {
		name  string
		given bool
	}{
		{"a target that is not PYRONAME:NAME", c.ref.Protocol != "" && c.ref.Protocol != "PYRONAME"},
		{"--work lookup or register", slices.ContainsFunc(c.works, func(w Work) bool { return w.kind().names })},
		{"a network fault without --spawn", c.Spawn == "" && c.linkFaults()},
		{"TLS or a secret without Settings.PythonEnv", (c.Nodes.TLSSource != nil || c.Nodes.Handshake != nil) && c.PythonEnv == nil},
		{"--via-router", c.ViaRouter},
		{"--pick", c.Pick != ""},
		{"--contract once", c.Contract == contractOnce},
		{"--connections", c.Connections != 0},
		{"--silence-timeout", c.Silence != 0},
		{"--serializer", c.Serializer != ""},
	} {
		if setting.given {
			errs = append(errs, fmt.Errorf("%s works only with --client go", setting.name))
		}
	}
	return errors.Join(errs...)
}

// startClients starts the clients of --client, and returns a caller that uses them in turn.
func (r *run) startClients(ctx context.Context, nodes []string) (caller, error) {
	c := r.cfg
	if err := r.spareStockServers(ctx); err != nil {
		return nil, err
	}
	if !c.pythonClients() {
		return r.target.object, nil
	}
	opts := pyclient.Options{Python: c.Python, Env: c.PythonEnv, Nodes: nodes, Name: c.ref.Object, Callers: c.Callers, Timeout: c.Timeout, Contracts: c.contracts()}
	opts.Secret, _ = c.Nodes.Handshake.(string)
	turns := new(roundRobin)
	for _, name := range c.Client {
		if name == clientGo {
			turns.callers = append(turns.callers, r.target.object)
			continue
		}
		opts.Asyncio = name == clientAsyncio
		p, err := pyclient.Start(ctx, name, opts)
		if err != nil {
			return nil, err
		}
		r.pythons = append(r.pythons, p)
		turns.callers = append(turns.callers, p)
	}
	return turns, nil
}

// roundRobin gives calls to several clients in turn.
type roundRobin struct {
	callers []caller
	calls   atomic.Uint64
}

// Call implements caller.
func (r *roundRobin) Call(ctx context.Context, method string, out any, args ...any) error {
	return r.callers[r.calls.Add(1)%uint64(len(r.callers))].Call(ctx, method, out, args...)
}
