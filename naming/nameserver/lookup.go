package nameserver

import (
	"context"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

func (s *Server) ping(ctx context.Context, _ []any) (any, error) {
	_, err := s.view(ctx)
	return nil, err
}

func (s *Server) count(ctx context.Context, _ []any) (any, error) {
	v, err := s.read(ctx)
	if err != nil {
		return nil, err
	}
	return v.Count() + len(s.replicatedOnly(v, "")) + 1, nil
}

func (s *Server) lookup(ctx context.Context, args []any) (any, error) {
	if err := python.CheckHashable(args[0]); err != nil {
		return nil, err
	}
	name, ok := args[0].(string)
	if !ok {
		return nil, typeError("can only concatenate str (not \"%s\") to str", python.ClassName(args[0]))
	}
	withTags := python.Truth(args[1])
	if info := core.CallInfoFrom(ctx); withTags && info != nil && info.Serializer == "marshal" {
		return nil, python.ValueError.New("unmarshallable object: marshal cannot send a URI inside of a tuple; use another serializer")
	}
	if err := s.checkResolve(ctx, name); err != nil {
		return nil, err
	}
	v, err := s.read(ctx)
	if err != nil {
		return nil, err
	}
	f, revision, ok := s.find(v, name)
	if !ok {
		if v, err = s.awaitLostName(ctx, v, name); err != nil {
			return nil, err
		}
		f, revision, ok = s.find(v, name)
	}
	if !ok {
		s.callers.Missed(name, false)
		return nil, notFound(v, name)
	}
	uri, err := python.ParseURI(f.uri)
	if err != nil {
		return nil, asPyroError(err)
	}
	isRoutable := uri.Protocol == python.ProtocolObject && name != protocol.ObjectID && !s.isEvents(name)
	if isRoutable && s.route.takes(ctx, name) {
		uri = s.refer(name, s.uri)
	}
	switch {
	case args[1] == any(protocol.WithRevision):
		return python.Tuple{uri, tagsFor(isPyro4(ctx), f.tags), revision}, nil
	case withTags:
		return python.Tuple{uri, tagsFor(isPyro4(ctx), f.tags)}, nil
	}
	return uri, nil
}

// found is a name as clients see it: an entry, a group, or one that the node synthesizes.
type found struct {
	name string
	uri  string
	tags []string
}

// find returns what name stands for, and the revision of its last change.
func (s *Server) find(v *fsm.View, name string) (f found, revision uint64, ok bool) {
	if name == protocol.ObjectID {
		return s.own(), 0, true
	}
	if isReplicated(v, name) {
		return found{name, s.refer(name, s.uri).String(), nil}, revisionOf(v, name), true
	}
	if e, ok := v.Entry(name); ok {
		return found{name, e.URI, e.Tags}, e.Modified, true
	}
	if g, ok := v.Group(name); ok {
		return found{name, pick(&g).URI, g.Tags}, g.Version, true
	}
	if s.isEvents(name) {
		return found{name, s.refer(name, s.events).String(), []string{serviceTags[name]}}, 0, true
	}
	return found{}, 0, false
}

func (s *Server) own() found { return found{protocol.ObjectID, s.uri.String(), []string{ownTag}} }

// ownTag is the metadata of the name server's own entry, as Pyro5 writes it; eventsTag is the event
// server's.
const (
	ownTag    = "class:Pyro5.nameserver.NameServer"
	eventsTag = "class:pyro_cluster.EventService"
)

// serviceTags has the tag of each service that all nodes offer.
var serviceTags = map[string]string{protocol.EventsID: eventsTag, protocol.BusID: "class:pyro_cluster.MessageBus"}

// isEvents reports whether name, unless it is registered, means the nodes' event brokers or message
// buses.  Listings omit these names.
func (s *Server) isEvents(name string) bool {
	return serviceTags[name] != "" && s.events != python.URI{}
}

// tagsFor returns the tags as the caller's Pyro has them: a list in Pyro4, a set in Pyro5.
func tagsFor(pyro4 bool, tags []string) any {
	if pyro4 {
		return tags
	}
	return tagSet(tags)
}

func tagSet(tags []string) python.Set {
	set := make(python.Set, len(tags))
	for i, tag := range tags {
		set[i] = tag
	}
	return set
}
