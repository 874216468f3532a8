package naming

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

// listAttempts limits the attempts of an interrupted list.  A list is restarted only if the caller
// has not seen an entry yet.
const listAttempts = 3

// List returns the names that q selects, sorted, as of one revision.  An entry with a malformed URI
// is skipped and logged.
//
// The whole list is in memory when List returns, so the iterator cannot fail and can be reused.
// For very long lists use [Client.Entries].
func (c *Client) List(ctx context.Context, q Query) (iter.Seq2[string, Entry], error) {
	return lister{c, currentQuery(q).invoke}.whole(ctx)
}

// ListAt is List as of a past revision, for the names that begin with prefix.  The error is
// [ErrForgotten] if the history no longer has that revision.
func (c *Client) ListAt(ctx context.Context, revision uint64, prefix string) (iter.Seq2[string, Entry], error) {
	return lister{c, pastQuery{revision, prefix}.invoke}.whole(ctx)
}

// Entries is List in bounded memory.  It fetches a long list page by page while the loop runs, from
// one node and as of one revision.  (A stock name server sends all at once.) Each use of the
// iterator sends a new request.  If ctx has no deadline, the client's timeout applies to each page.
//
// An error ends the iteration.  It may follow entries, for instance if the node fails, and the list
// is then incomplete.
func (c *Client) Entries(ctx context.Context, q Query) iter.Seq2[Entry, error] {
	return lister{c, currentQuery(q).invoke}.entries(ctx)
}

// EntriesAt is [Client.ListAt] in bounded memory, in the way of [Client.Entries].
func (c *Client) EntriesAt(ctx context.Context, revision uint64, prefix string) iter.Seq2[Entry, error] {
	return lister{c, pastQuery{revision, prefix}.invoke}.entries(ctx)
}

// currentQuery selects among the names that are registered now.
type currentQuery Query

func (q currentQuery) invoke(ctx context.Context, c *Client, read func(*core.Invocation) error) error {
	switch {
	case protocol.CountFilters(Query(q)) > 1:
		return python.ValueError.New("you can only filter on one thing at a time")
	case len(q.All)+len(q.Any) > 0:
		return invokeList(ctx, c, read, "yplookup", protocol.Texts(q.All), protocol.Texts(q.Any), protocol.InBlocks)
	}
	return invokeList(ctx, c, read, "list", q.Prefix, q.Regex, protocol.InBlocks)
}

// pastQuery selects the names that began with a prefix at a revision.
type pastQuery struct {
	revision uint64
	prefix   string
}

func (q pastQuery) invoke(ctx context.Context, c *Client, read func(*core.Invocation) error) error {
	return invokeList(ctx, c, read, "list_at", q.revision, q.prefix, protocol.InBlocks)
}

// invokeList calls a method that lists names, and passes the result to read.
func invokeList(ctx context.Context, c *Client, read func(*core.Invocation) error, method string, args ...any) error {
	call := core.NewInvocation(method)
	defer call.Free()
	for _, arg := range args {
		call.Args.Value(arg)
	}
	err := c.invoke(ctx, c.names, call)
	if errors.Is(err, python.SerializeError) {
		err = invokeBySerpent(ctx, c, call)
	}
	if err != nil {
		return err
	}
	return read(call)
}

// invokeBySerpent repeats a list call whose result the name server could not serialize.  Pyro5's
// name server (5.17) stores a frozenset for a name registered without tags, which msgpack and json
// refuse.  So one such name makes list with return_metadata fail, unless the client uses serpent.
func invokeBySerpent(ctx context.Context, c *Client, call *core.Invocation) error {
	uris, err := nodeURIs(c.Addresses())
	if err != nil {
		return err
	}
	opts := c.opts.proxyOptions(nameContracts)
	opts.Proxy.Serializer = "serpent"
	names := failover.New(ObjectID, failover.Static(uris...), opts)
	defer names.Close()
	return c.invoke(ctx, names, call)
}

// errInterrupted marks a failure after the node has begun to stream a list.
var errInterrupted = errors.New("naming: the list broke off")

// lister reads the answers to one query.
type lister struct {
	c      *Client
	invoke func(ctx context.Context, c *Client, read func(*core.Invocation) error) error
}

// whole fetches all pages within one client timeout.
func (l lister) whole(ctx context.Context) (iter.Seq2[string, Entry], error) {
	ctx, cancel := l.c.opts.bounded(ctx)
	defer cancel()
	for attempt := 1; ; attempt++ {
		var blocks []string
		err := l.pages(ctx, func(page []string) bool { blocks = append(blocks, page...); return true })
		if err == nil {
			return func(yield func(string, Entry) bool) { protocol.EachEntry(blocks, yield, l.logSkipped) }, nil
		}
		if !mayRestart(ctx, err, attempt) {
			return nil, err
		}
	}
}

func mayRestart(ctx context.Context, err error, attempt int) bool {
	return errors.Is(err, errInterrupted) && attempt < listAttempts && ctx.Err() == nil
}

// entries fetches each page when the loop reaches it.
func (l lister) entries(ctx context.Context) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		begun := false
		each := func(_ string, e Entry) bool { begun = true; return yield(e, nil) }
		for attempt := 1; ; attempt++ {
			err := l.pages(ctx, func(page []string) bool { return protocol.EachEntry(page, each, l.logSkipped) })
			if err == nil {
				return
			}
			if begun || !mayRestart(ctx, err, attempt) {
				yield(Entry{}, err)
				return
			}
		}
	}
}

func (l lister) logSkipped(name string, err error) {
	l.c.opts.Logger.Warn("entry left out", "name", name, "error", err)
}

// pages requests the list and passes its pages to yield.  It returns nil after the last page, or
// when yield returns false.
func (l lister) pages(ctx context.Context, yield func(page []string) bool) error {
	return l.invoke(ctx, l.c, func(call *core.Invocation) error {
		stream, ok := call.Result.Decoded.(*core.Stream)
		if !ok {
			page, err := protocol.ReadBlocks(&call.Result)
			if err == nil {
				yield(page)
			}
			return err
		}
		defer stream.Close(ctx)
		for {
			page, err := l.nextPage(ctx, stream)
			switch {
			case err == io.EOF:
				return nil
			case err != nil:
				return fmt.Errorf("%w: %w", errInterrupted, err)
			case !yield(page):
				return nil
			}
		}
	})
}

func (l lister) nextPage(ctx context.Context, stream *core.Stream) (page []string, err error) {
	ctx, cancel := l.c.opts.bounded(ctx)
	defer cancel()
	if err := stream.Next(ctx, &page); err != nil {
		return nil, err
	}
	return page, protocol.CheckBlocks(page)
}
