package nameserver

import (
	"context"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

// directMethods returns the methods for our own clients that decode their arguments without boxing.
func (s *Server) directMethods() []expose.Method {
	return []expose.Method{
		{Name: "entry", Params: []expose.Param{{Name: "name"}}, Contract: expose.ReadOnly, Direct: s.entry},
		{Name: "register_all", Params: []expose.Param{{Name: "names"}, {Name: "safe"}}, Direct: s.registerAll, Waits: true},
	}
}

// entry is lookup without boxing.  The result is a tuple of the URI as text, the revision, and the
// tags.
func (s *Server) entry(ctx context.Context, args *expose.Decoder, result *expose.Encoder) error {
	name := args.String()
	if args.Err() != nil {
		return args.Err()
	}
	if err := s.checkResolve(ctx, name); err != nil {
		return err
	}
	v, err := s.read(ctx)
	if err != nil {
		return err
	}
	f, revision, ok := s.find(v, name)
	if !ok {
		s.callers.Missed(name, false)
		return notFound(v, name)
	}
	result.Tuple(2 + len(f.tags))
	result.String(f.uri)
	result.Uint64(revision)
	for _, tag := range f.tags {
		result.String(tag)
	}
	return nil
}

// registerAll is the method register_all.  It takes a list of (name, URI, tags) and the flag safe,
// and commits them as one command.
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
	own := func(r fsm.Registration) bool { return r.Name == protocol.ObjectID }
	if slices.ContainsFunc(names, own) {
		return alreadyRegistered(protocol.ObjectID)
	}
	result.Nil()
	_, err := s.registerNames(ctx, "", names)
	return err
}
