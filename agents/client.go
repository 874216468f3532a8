package agents

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// ErrUnknownAgent is returned for an agent that does not exist, or no longer does.
var ErrUnknownAgent = errors.New("agents: there is no such agent")

// Client sends agents to hosts, and finds and calls them wherever they are.
type Client struct {
	Names *naming.Client
	Proxy core.ProxyOptions // options for the connections to hosts
	// ProxyFor replaces Proxy if it is set, for credentials that differ from host to host.
	ProxyFor func(host python.URI) (core.ProxyOptions, error)
}

// leaseWait is how long [Client.Send] retries at a host that has no lease.
const leaseWait = 5 * time.Second

// Send sends a signed module ([Sign]) to a host, with a state that may be nil, and returns the id
// of the agent.  If id is empty, the host generates one.
func (c Client) Send(ctx context.Context, host string, module []byte, state any, id string) (string, error) {
	for began := time.Now(); ; {
		e, err := c.Names.Lookup(ctx, host)
		if err != nil {
			return "", err
		}
		p, err := c.proxy(e.URI)
		if err != nil {
			return "", err
		}
		err = p.Call(ctx, "send", &id, module, state, id)
		_ = p.Close() // always nil
		// The name of a host is visible a moment before the host knows that it has its lease.
		if !errors.Is(err, python.NamingError) || time.Since(began) > leaseWait || !deadline.Sleep(ctx, pollInterval) {
			return id, err
		}
	}
}

func (c Client) proxy(host python.URI) (p *core.Proxy, err error) {
	opts := c.Proxy
	if c.ProxyFor != nil {
		if opts, err = c.ProxyFor(host); err != nil {
			return nil, err
		}
	}
	return core.NewProxy(host, opts), nil
}

// Find returns the host and the status of an agent.
func (c Client) Find(ctx context.Context, id string) (Agent, error) {
	e, err := c.Names.Lookup(ctx, prefix+id)
	if errors.Is(err, naming.ErrUnknownName) {
		return Agent{}, fmt.Errorf("%w: %s", ErrUnknownAgent, id)
	}
	if err != nil {
		return Agent{}, err
	}
	return agentOf(e)
}

// All returns all agents, sorted by id.
func (c Client) All(ctx context.Context) ([]Agent, error) {
	entries, err := c.Names.List(ctx, naming.Query{All: []string{agentTag}})
	if err != nil {
		return nil, err
	}
	var all []Agent
	for _, e := range entries {
		a, err := agentOf(e)
		if err != nil {
			return nil, err
		}
		all = append(all, a)
	}
	return all, nil
}

// Call calls a method of an agent.  It waits until the agent accepts calls, and decodes the result
// into out.
func (c Client) Call(ctx context.Context, id, method string, out any, args ...any) error {
	if args == nil {
		args = []any{}
	}
	return c.callHost(ctx, id, "call", out, id, method, args)
}

// Recall ends an agent after its current visit, and decodes its state into out.  The state is
// retained for [Options].Keep, a day by default.
func (c Client) Recall(ctx context.Context, id string, out any) error {
	return c.callHost(ctx, id, "recall", out, id)
}

// End ends an agent immediately, decodes its last saved state into out, and removes the agent.
func (c Client) End(ctx context.Context, id string, out any) error {
	return c.callHost(ctx, id, "end", out, id)
}

// pollInterval is the delay between lookups of an agent that is moving, or whose host has died.
const pollInterval = 50 * time.Millisecond

// callHost calls the current host of an agent, and retries if the agent has moved.
func (c Client) callHost(ctx context.Context, id, method string, out any, args ...any) error {
	for {
		a, err := c.Find(ctx, id)
		if err != nil {
			return err
		}
		host, err := c.Names.Lookup(ctx, a.At)
		if err == nil {
			var p *core.Proxy
			if p, err = c.proxy(host.URI); err != nil {
				return err
			}
			err = p.Call(ctx, method, out, args...)
			_ = p.Close() // always nil
		}
		isElsewhere := errors.Is(err, python.NamingError)
		if err == nil || errors.Is(err, core.ErrNotAdmitted) || (!isElsewhere && core.OutcomeOf(err) != core.CallNotExecuted) {
			return err
		}
		if !deadline.Sleep(ctx, pollInterval) {
			return fmt.Errorf("agents: %s() of %s: %w", method, id, err)
		}
	}
}
