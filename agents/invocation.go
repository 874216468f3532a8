package agents

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/agents/internal/sandbox"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/jsonext"
)

// invocation is the [sandbox.World] of one visit of an agent.  It belongs to one goroutine.
type invocation struct {
	*leaseTerm
	*hostedAgent
	grant *grant
	made  map[string]uint64 // calls since the state was saved, by object and method
}

// Module implements [sandbox.World].
func (e *invocation) Module(ctx context.Context) ([]byte, error) {
	return load(ctx, e.topics, codeTopic, e.Code)
}

// Call implements [sandbox.World].
func (e *invocation) Call(ctx context.Context, object, method string, args []byte) ([]byte, error) {
	switch {
	case strings.HasPrefix(object, "Pyro."):
		return nil, &sandbox.Stop{Reason: fmt.Sprintf("it called %s.%s(), and the services of nodes are not for agents", object, method)}
	case !e.grant.may.allow(object, method):
		return nil, &sandbox.Stop{Reason: fmt.Sprintf("it called %s.%s(), and its signer %s allows only %q", object, method, e.grant.signer, e.grant.may)}
	case !permissions(e.opts.May).allow(object, method):
		return nil, &sandbox.Stop{Reason: fmt.Sprintf("it called %s.%s(), which the host %s does not allow", object, method, e.name)}
	}
	value, err := python.JSON{}.ParseValue(args)
	if err != nil {
		return nil, err
	}
	list, ok := value.([]any)
	if !ok {
		return nil, errors.New("the arguments are no JSON list")
	}
	number := e.number(object, method)
	if err := e.check(ctx); err != nil {
		return nil, err
	}
	c := e.proxyPool.enter(e.grant.signer, object)
	defer e.proxyPool.leave(c)
	var result any
	if err := c.Call(number.Context(ctx), method, &result, list...); err != nil {
		return nil, err
	}
	return toJSON(result)
}

// toJSON encodes a value for an agent.  The agent's parser may accept nothing but valid JSON.
func toJSON(value any) ([]byte, error) {
	text, err := python.JSON{}.AppendValue(nil, value)
	return jsonext.QuoteNonFinite(text), err
}

// maxCalls is how many calls of a method an agent can make in one step.
const maxCalls = 1<<16 - 1

// number returns the idempotency key of the next call.  It is the same when the step is run again,
// even if the agent then makes other calls in between.  The floor lets the object refuse calls of
// earlier steps.
func (e *invocation) number(object, method string) failover.Number {
	what := object + "." + method
	e.made[what]++
	session := hashOf([]byte(prefix + e.id + " " + what))
	floor := (e.Step + 1) << 16
	n := failover.Number{Sequence: floor | e.made[what], Floor: floor}
	copy(n.Session[:], session[:])
	return n
}

// Save implements [sandbox.World].
func (e *invocation) Save(ctx context.Context, state []byte) error {
	e.queue.throttle(ctx, e.Signer)
	// An agent that was woken is still stored as waiting, and its next host would not resume it.
	next := e.record
	next.Status, next.Wake = Running, 0
	if err := e.commit(ctx, e.hostedAgent, next, state); err != nil {
		return err
	}
	clear(e.made)
	return nil
}

// Leads implements [sandbox.World].
func (e *invocation) Leads(ctx context.Context, site string) error {
	if _, known := e.siteOf(site); known {
		return nil
	}
	if err := e.readHost(ctx, site); errors.Is(err, errNoSite) {
		return fmt.Errorf("there is no host %q now", site)
	}
	return nil
}

// Log implements [sandbox.World].
func (e *invocation) Log(line string) {
	switch n := e.queue.countLine(e.Signer, time.Now()); {
	case n <= maxLines:
		e.opts.Logger.Info("an agent says", slog.String("agent", e.id), slog.String("signer", e.Signer), slog.String("text", line))
	case n == maxLines+1:
		e.opts.Logger.Warn("the agents of a signer exceed the log rate limit: dropping their lines for up to a minute", slog.String("signer", e.Signer))
	}
}
