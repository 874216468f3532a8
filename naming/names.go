package naming

import (
	"context"
	"errors"
	"fmt"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

// RegisterOptions configure [Client.Register].
type RegisterOptions struct {
	Safe bool     // refuse an existing name; otherwise it is overwritten, tags included
	Tags []string // "group:NAME" makes the entry a member of that group, "group:NAME:primary" as with [JoinOptions].Primary
	// Lease, if not nil, removes the name when it ends.
	Lease *Lease
}

// Ping returns nil if a node answers a linearizable read.
func (c *Client) Ping(ctx context.Context) error { return c.read(ctx, "ping", nil) }

// Count returns the number of names, the name server's own included.
func (c *Client) Count(ctx context.Context) (int, error) {
	var n int
	err := c.read(ctx, "count", &n)
	return n, err
}

// Register registers an object under a name.  The error is [ErrAlreadyRegistered] if the name
// exists and opts.Safe is set.
func (c *Client) Register(ctx context.Context, name string, uri python.URI, opts RegisterOptions) error {
	if opts.Lease == nil && name != ObjectID && !c.legacy.Load() {
		err := c.registerAll(ctx, c.writes, []Entry{{Name: name, URI: uri, Tags: opts.Tags}}, opts.Safe)
		if !errors.Is(err, python.AttributeError) {
			return err
		}
		c.legacy.Store(true)
	}
	args := []any{name, uri.String(), opts.Safe, protocol.Texts(opts.Tags)}
	err := c.write(ctx, "register", nil, append(args, leaseArgs(opts.Lease)...)...)
	if err == nil {
		c.memberships.addRegistered(c, name, uri, opts)
	}
	return err
}

// Lookup returns the entry of a name.  For a group, the URI is that of one live member.  The error
// is [ErrUnknownName] if the name is not registered.
func (c *Client) Lookup(ctx context.Context, name string) (e Entry, err error) {
	err = c.withLookupDelay(ctx, func() (err error) { e, err = lookupOnce(ctx, c, name); return err })
	return e, err
}

func lookupOnce(ctx context.Context, c *Client, name string) (Entry, error) {
	if !c.legacy.Load() {
		e, err := findEntry(ctx, c, name)
		if !errors.Is(err, python.AttributeError) {
			return e, err
		}
		c.legacy.Store(true)
	}
	var answer any
	if err := c.read(ctx, "lookup", &answer, name, protocol.WithRevision); err != nil {
		return Entry{}, err
	}
	return entryOf(name, answer)
}

// findEntry looks a name up by the method entry, which avoids boxing.  Stock name servers lack it.
func findEntry(ctx context.Context, c *Client, name string) (Entry, error) {
	call := core.NewInvocation("entry")
	defer call.Free()
	call.Args.String(name)
	if err := c.invoke(ctx, c.names, call); err != nil {
		return Entry{}, err
	}
	d := &call.Result
	d.ShareTexts()
	tags := make([]string, max(d.List()-2, 0))
	uri, revision := d.String(), d.Uint64()
	for i := range tags {
		tags[i] = d.String()
	}
	if d.Err() != nil {
		return Entry{}, d.Err()
	}
	e, err := newEntry(name, uri, tags)
	e.Revision = revision
	return e, err
}

// entryOf parses the reply to lookup: a URI, tags and, except from a stock name server, the
// revision.
func entryOf(name string, answer any) (Entry, error) {
	var pair []any
	if err := python.Convert(&pair, answer); err != nil || len(pair) < 2 {
		return Entry{}, fmt.Errorf("naming: entry of %q: got %T, want a URI and tags", name, answer)
	}
	e := Entry{Name: name}
	var err error
	switch uri := pair[0].(type) {
	case python.URI:
		e.URI = uri
	case string:
		e.URI, err = python.ParseURI(uri)
	default:
		err = fmt.Errorf("got %T, want a URI", uri)
	}
	if err != nil {
		return Entry{}, fmt.Errorf("naming: entry of %q: %w", name, err)
	}
	tags, err := protocol.ParseTags(pair[1])
	if err != nil {
		return Entry{}, fmt.Errorf("naming: entry of %q: tags: %w", name, err)
	}
	e.Tags = tags
	if len(pair) > 2 {
		if err := python.Convert(&e.Revision, pair[2]); err != nil {
			return Entry{}, fmt.Errorf("naming: entry of %q: revision: %w", name, err)
		}
	}
	return e, nil
}

// newEntry returns an entry.  The tags must be sorted.
func newEntry(name, uri string, tags []string) (e Entry, err error) {
	e.Name = name
	if len(tags) > 0 {
		e.Tags = tags
	}
	if e.URI, err = python.ParseURI(uri); err != nil {
		return Entry{}, fmt.Errorf("naming: entry of %q: %w", name, err)
	}
	return e, nil
}

// Remove removes a name, or a group with all its members, and reports whether it existed.
func (c *Client) Remove(ctx context.Context, name string) (bool, error) {
	if name == "" { // Pyro treats "" as no argument
		return false, nil
	}
	c.memberships.forget(func(key memberKey, _ membership) bool { return key.group == name || key.id == name })
	var n int
	err := c.write(ctx, "remove", &n, name)
	return n > 0, err
}

// RemoveAll removes the names that have q's prefix or match its regular expression, and returns
// their number.  Exactly one of the two must be set; removal by tags is not supported.
func (c *Client) RemoveAll(ctx context.Context, q Query) (int, error) {
	if protocol.CountFilters(q) != 1 || (q.Prefix == "" && q.Regex == "") {
		return 0, python.ValueError.New("remove needs either a prefix or a regular expression")
	}
	var n int
	err := c.write(ctx, "remove", &n, nil, q.Prefix, q.Regex)
	return n, err
}

// SetTags replaces the tags of a name.  The error is [ErrUnknownName] if there is none.
func (c *Client) SetTags(ctx context.Context, name string, tags []string) error {
	return c.write(ctx, "set_metadata", nil, name, protocol.Texts(tags))
}
