package naming

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// Bounds of one message of [Client.RegisterAll].  The server makes one change of it, which is
// written to the disks of a majority once.
const (
	bulkNames = 1000
	bulkBytes = maxCommandBytes / 2
)

// RegisterAll registers many names, many times faster than one call of Register for each.  With
// safe an existing name is an error ([ErrAlreadyRegistered]), else it is overwritten.
//
// The names are registered in their order, in steps of up to 1,000 names that are written together.
// After an error those before the refused one are registered, and those after it are not.  To load
// faster still, call RegisterAll for several parts at once.
func (c *Client) RegisterAll(ctx context.Context, entries []Entry, safe bool) error {
	for len(entries) > 0 {
		n, bytes := 0, 0
		for n < len(entries) && n < bulkNames && (n == 0 || bytes < bulkBytes) {
			bytes += entrySize(entries[n].Name, entries[n].URI.Object, entries[n].Tags)
			n++
		}
		err := c.registerAll(ctx, c.names, entries[:n], safe) // not only the leader: reading the names is work
		if errors.Is(err, python.AttributeError) {
			c.plain.Store(true)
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

func (s *Server) directMethods() []expose.Method {
	return []expose.Method{
		{Name: "entry", Params: []expose.Param{{Name: "name"}}, Contract: expose.ReadOnly, Direct: s.entry},
		{Name: "register_all", Params: []expose.Param{{Name: "names"}, {Name: "safe"}}, Direct: s.registerAll, Waits: true},
	}
}

// entry is the method entry: lookup for clients of this project, without boxing.  The result is a
// tuple of the URI as text, the revision, and the tags.
func (s *Server) entry(ctx context.Context, args *expose.Decoder, result *expose.Encoder) error {
	name := args.String()
	if args.Err() != nil {
		return args.Err()
	}
	if err := s.guard.checkLookup(ctx, name); err != nil {
		return err
	}
	v, err := s.read(ctx)
	if err != nil {
		return err
	}
	f, revision, ok := s.find(v, name)
	if !ok {
		return unknownName(name)
	}
	result.Tuple(2 + len(f.tags))
	result.String(f.uri)
	result.Uint64(revision)
	for _, tag := range f.tags {
		result.String(tag)
	}
	return nil
}

// registerAll is the method register_all: a list of names, each with its URI as text and a list of
// tags, and whether existing names are refused.  They are one change.
func (s *Server) registerAll(ctx context.Context, args *expose.Decoder, result *expose.Encoder) error {
	var names []fsm.Registration
	for range args.List() {
		args.Tuple(3)
		r := fsm.Registration{Name: args.String(), URI: args.String()}
		if n := args.List(); n > 0 {
			r.Tags = make([]string, n)
			for i := range r.Tags {
				r.Tags[i] = args.String()
			}
			slices.Sort(r.Tags)
			r.Tags = slices.Compact(r.Tags)
		}
		if args.Err() != nil {
			return args.Err()
		}
		if _, err := python.ParseURI(r.URI); err != nil {
			return asPyroError(err)
		}
		names = append(names, r)
	}
	safe := args.Bool()
	if args.Err() != nil {
		return args.Err()
	}
	for i := range names {
		names[i].Safe = safe
	}
	own := func(r fsm.Registration) bool { return r.Name == ObjectID }
	if slices.ContainsFunc(names, own) {
		return alreadyRegistered(ObjectID)
	}
	result.Nil()
	_, err := s.registerNames(ctx, "", names)
	return err
}
