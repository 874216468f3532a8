package naming

import (
	"context"
	"errors"
	"fmt"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

// Limits of one request of [Client.RegisterAll].  The server commits each request as one log entry.
const (
	bulkNames = 1000
	bulkBytes = protocol.MaxCommandBytes / 2
)

// RegisterAll registers many names, much faster than a call of Register for each.  If safe is set,
// an existing name is refused with [ErrAlreadyRegistered]; otherwise it is overwritten.
//
// The names are registered in order, in batches of up to 1,000.  If a name is refused, those before
// it are registered and those after it are not.  For more throughput, call RegisterAll
// concurrently.
func (c *Client) RegisterAll(ctx context.Context, entries []Entry, safe bool) error {
	for len(entries) > 0 {
		n, bytes := 0, 0
		for n < len(entries) && n < bulkNames && (n == 0 || bytes < bulkBytes) {
			bytes += protocol.EntrySize(entries[n].Name, entries[n].URI.Object, entries[n].Tags)
			n++
		}
		err := c.registerAll(ctx, c.names, entries[:n], safe) // any node, to spread the cost of decoding
		if errors.Is(err, python.AttributeError) {
			c.legacy.Store(true)
			err = c.registerEach(ctx, entries[:n], safe)
		}
		if err != nil {
			return err
		}
		entries = entries[n:]
	}
	return nil
}

// registerAll registers names with one call.
func (c *Client) registerAll(ctx context.Context, by *failover.Proxy, entries []Entry, safe bool) error {
	call := core.NewInvocation("register_all")
	defer call.Free()
	call.Args.Tuple(len(entries))
	for _, e := range entries {
		call.Args.Tuple(3)
		call.Args.String(e.Name)
		call.Args.String(e.URI.String())
		call.Args.Tuple(len(e.Tags))
		for _, tag := range e.Tags {
			call.Args.String(tag)
		}
	}
	call.Args.Bool(safe)
	return c.session.Change(ctx, func(ctx context.Context) error { return c.invoke(ctx, by, call) })
}

// registerEach is registerAll for a stock name server.
func (c *Client) registerEach(ctx context.Context, entries []Entry, safe bool) error {
	for _, e := range entries {
		if err := c.Register(ctx, e.Name, e.URI, RegisterOptions{Safe: safe, Tags: e.Tags}); err != nil {
			return fmt.Errorf("naming: register %q: %w", e.Name, err)
		}
	}
	return nil
}
