package agents

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/deadline"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// ErrUnknownAgent is returned for an agent that is not there, or not any more.
var ErrUnknownAgent = errors.New("agents: there is no such agent")

// Client is for those who send agents.  It finds them wherever they are.
type Client struct {
	Names *naming.Client
	Proxy core.ProxyOptions // for the connections to hosts
	// ProxyFor replaces Proxy if it is set, for credentials that differ from host to host.
	ProxyFor func(host python.URI) (core.ProxyOptions, error)
}

// Send sends a signed module ([Sign]) to a host, with a state that may be nil, and returns the id
// of the agent. An empty id makes a new one.
func (c Client) Send(ctx context.Context, host string, module []byte, state any, id string) (string, error) {
	e, err := c.Names.Lookup(ctx, host)
	if err != nil {
		return "", err
	}
	p, err := c.proxy(e.URI)
	if err != nil {
		return "", err
	}
	defer p.Close()
	err = p.Call(ctx, "send", &id, module, state, id)
	return id, err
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

// Find returns where an agent is, and what it does.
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

// All returns all agents, in the order of their ids.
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

// Call calls a method of an agent.  It waits until the agent takes calls, and reads the answer into
// out.
func (c Client) Call(ctx context.Context, id, method string, out any, args ...any) error {
	if args == nil {
		args = []any{}
	}
	return c.callHost(ctx, id, "call", out, id, method, args)
}

// Recall ends an agent after its visit, and reads its state into out.  That stays for a day.
func (c Client) Recall(ctx context.Context, id string, out any) error {
	return c.callHost(ctx, id, "recall", out, id)
}

// End ends an agent at once, reads the state that was saved last into out, and forgets the agent.
func (c Client) End(ctx context.Context, id string, out any) error {
	return c.callHost(ctx, id, "end", out, id)
}

// pollInterval is between two looks for an agent that is on its way, or whose host has died.
const pollInterval = 50 * time.Millisecond

// callHost calls the host of an agent, wherever that is by then.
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
		if err == nil || errors.Is(err, core.ErrNotAdmitted) || !isElsewhere && core.OutcomeOf(err) != core.CallNotExecuted {
			return err
		}
		if !deadline.Sleep(ctx, pollInterval) {
			return fmt.Errorf("agents: %s() of %s: %w", method, id, err)
		}
	}
}
