package naming

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/namerules"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/outcomes"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

// withLookupDelay retries f while the name is unknown, for up to LookupDelay (Pyro5:
// nameserver.lookup).
func (c *Client) withLookupDelay(ctx context.Context, f func() error) error {
	err := f()
	if err == nil {
		return nil
	}
	until := time.Now().Add(c.opts.LookupDelay)
	pause := max(200*time.Millisecond, c.opts.LookupDelay/5)
	for errors.Is(err, ErrUnknownName) && time.Now().Before(until) {
		if !deadline.Sleep(ctx, min(pause, time.Until(until))) {
			return err
		}
		err = f()
	}
	return err
}

// Group returns the members of a group.  A plain name is a group of one, and [EventsID] is the
// group of all nodes.  Members whose address is not a PYRO URI cannot be called, and are skipped
// and logged.  The error is [ErrUnknownName] if there is no such name.
//
// A stock name server has no groups: there every name is a group of one.
func (c *Client) Group(ctx context.Context, name string) (failover.Group, error) {
	var list memberList
	err := c.withLookupDelay(ctx, func() (err error) {
		list, err = c.readMembers(withReport(ctx), name)
		return err
	})
	if errors.Is(err, python.AttributeError) {
		return c.single(ctx, name)
	}
	if err != nil {
		return failover.Group{}, err
	}
	return c.groupOf(ctx, name, list), nil
}

// GroupAfter implements failover.Follower.  It is a long poll: it returns the members once the
// group's version exceeds the given one, or after two seconds.
func (c *Client) GroupAfter(ctx context.Context, name string, version uint64) (failover.Group, error) {
	list, err := c.lists.fetch(withReport(ctx), name, func(ctx context.Context, reply *groupReply) error {
		return withSentinel(c.watches.Call(ctx, "members_after", reply, name, version, protocol.WatchWait.Seconds()))
	})
	if errors.Is(err, python.AttributeError) { // a stock name server
		deadline.Sleep(ctx, protocol.WatchWait)
		return c.single(ctx, name)
	}
	if err != nil {
		return failover.Group{}, err
	}
	return c.groupOf(ctx, name, list), nil
}

// withReport attaches the calling proxy's report of failed calls to ctx, for the cluster's status.
func withReport(ctx context.Context) context.Context {
	if report := outcomes.TakeReport(ctx); report != nil {
		return core.WithAnnotation(ctx, outcomes.Annotation, report)
	}
	return ctx
}

// groupOf returns the group that the nodes have described.
//
// Any node takes the calls of a replicated object.  So unless all addresses that the nodes advertise
// are known to work, the client falls back on its own addresses for the nodes, as it must behind NAT.
func (c *Client) groupOf(ctx context.Context, name string, list memberList) failover.Group {
	g := callable(ctx, c.opts.Logger, name, list)
	if !list.replicated {
		return g
	}
	known := c.nodes.URIs(name)
	isUnverified := func(m failover.Member) bool { return !slices.Contains(known, m.URI) }
	if !slices.ContainsFunc(g.Members, isUnverified) {
		return g
	}
	for _, uri := range known {
		if !slices.ContainsFunc(g.Members, func(m failover.Member) bool { return m.URI == uri }) {
			g.Members = append(g.Members, failover.Member{ID: uri.String(), URI: uri, Weight: 1})
		}
	}
	return g
}

// callable returns the members that can be called.
func callable(ctx context.Context, log *slog.Logger, name string, list memberList) failover.Group {
	g := failover.Group{Name: name, Version: list.version}
	g.Members = slices.Grow(g.Members, len(list.members))
	for _, m := range list.members {
		if m.uriErr != nil || m.uri.Protocol != "PYRO" {
			log.LogAttrs(ctx, slog.LevelWarn, "member left out",
				slog.String("group", name), slog.String("member", m.ID), slog.String("uri", m.URI), slog.Any("error", m.uriErr))
			continue
		}
		g.Members = append(g.Members, failover.Member{ID: m.ID, URI: m.uri, Zone: m.Zone, Weight: m.Weight, Alive: m.Alive, Standby: m.Standby})
	}
	return g
}

func (c *Client) single(ctx context.Context, name string) (failover.Group, error) {
	e, err := c.Lookup(ctx, name)
	if err != nil {
		return failover.Group{}, err
	}
	return failover.Group{Name: name, Members: []failover.Member{{ID: e.URI.String(), URI: e.URI, Alive: true}}}, nil
}

// Resolve implements core.Resolver.  It looks up a PYRONAME, picks a random object that has all the
// tags of a PYROMETA, and returns a PYRO URI unchanged.  A group's name resolves to one live
// member.  If its only member has just lost its lease, Resolve waits for it until the deadline of ctx.
//
// A URI with the address of a name server is resolved there.  If that is one of this client's
// nodes, under any name, any of them may answer.  Another name server gets neither the Handshake nor
// the Credentials of this client.  If the address is a load balancer in front of the nodes, add it to the
// client's addresses, or each call costs one refused handshake.
func (c *Client) Resolve(ctx context.Context, uri python.URI) (python.URI, error) {
	if uri.Protocol == "PYRO" {
		return uri, nil
	}
	if namesServer := uri.Host != "" || uri.Socket != ""; namesServer {
		return c.resolveAt(ctx, uri)
	}
	switch uri.Protocol {
	case "PYRONAME":
		return c.resolveName(ctx, uri.Object)
	case "PYROMETA":
		return c.resolveTags(ctx, strings.Split(uri.Object, ","))
	}
	return python.URI{}, python.PyroError.New("invalid uri protocol")
}

// resolveName looks a name up.  If ctx has a deadline, it waits for a name that was just lost.
func (c *Client) resolveName(ctx context.Context, name string) (python.URI, error) {
	var e Entry
	lookUp := func() (err error) {
		e, err = c.Lookup(ctx, name)
		return err
	}
	var err error
	if _, bounded := ctx.Deadline(); bounded {
		err = namerules.AwaitName(ctx, lookUp)
	} else {
		err = lookUp()
	}
	return e.URI, err
}

func (c *Client) resolveTags(ctx context.Context, tags []string) (python.URI, error) {
	var uris map[string]string
	err := c.withLookupDelay(ctx, func() error {
		if err := c.read(ctx, "yplookup", &uris, protocol.Texts(tags), nil, false); err != nil {
			return err
		}
		if len(uris) == 0 {
			text := "no registrations available with desired metadata properties " + strings.Join(tags, ",")
			return &nameError{python.NamingError.New("%s", text), ErrUnknownName}
		}
		return nil
	})
	if err != nil {
		return python.URI{}, err
	}
	names := make([]string, 0, len(uris))
	for name := range uris {
		names = append(names, name)
	}
	slices.Sort(names) // independent of the map's order
	return python.ParseURI(uris[names[rand.IntN(len(names))]])
}
