package nameserver

import (
	"context"
	"iter"
	"slices"
	"sync/atomic"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

// pageBytes is the approximate limit of the blocks in one reply.  A longer list is an item stream
// of pages, each a list of blocks.  The stream holds one immutable view of the registry, and builds
// each page on demand.
const pageBytes = 2 << 20

// maxPagedLists bounds the paged lists in progress.  Each pins a page and a view for as long as its
// client takes.
const maxPagedLists = 64

// pager holds the paging limits that all lists of a server share.
type pager struct {
	pageBytes int          // [pageBytes], except in tests
	open      atomic.Int32 // lists that are being sent in pages
}

// paged marks a method that may return pages.  They are built after the method has returned, and
// the guard still needs the call's context then.
func paged(m expose.Method) expose.Method {
	m.Streams = true
	return m
}

// filter says which names are in a list.  A zero field leaves nothing out.
type filter struct {
	prefix  string
	pattern *pattern
	accept  func(found) bool
	visible func(name string) bool // the caller's permissions

	// isLookup says that the caller wants addresses to call.  Other lists have the stored ones,
	// which exports need.
	isLookup bool
}

// answer returns the result of a method that lists.  All of names must have the prefix.
func (s filter) answer(ctx context.Context, names iter.Seq[found], withTags any, p *pager) (any, error) {
	l := &listing{names: names, withTags: python.Truth(withTags), pyro4: isPyro4(ctx)}
	if withTags == any(protocol.InBlocks) {
		var first []string
		last, err := s.paginate(names, p.pageBytes, func(page []string) bool { first = page; return false })
		if err != nil {
			return nil, err
		}
		if first != nil {
			return s.stream(names, p), nil // the stream builds the first page again
		}
		l.names, l.blocks = foundIn(last), last
	} else if s.pattern != nil || s.accept != nil || s.visible != nil {
		var selected []found
		takes := s.matcher()
		for f := range names {
			if ok, err := takes(f); err != nil {
				return nil, err
			} else if ok {
				selected = append(selected, f)
			}
		}
		l.names = slices.Values(selected)
	}
	return l, nil
}

// matcher returns a function that reports whether a name is selected.  The pattern's time limit
// starts now.
func (s filter) matcher() func(found) (bool, error) {
	matches := func(string) (bool, error) { return true, nil }
	if s.pattern != nil {
		matches = s.pattern.timed()
	}
	return func(f found) (bool, error) {
		if (s.visible != nil && !s.visible(f.name)) || (s.accept != nil && !s.accept(f)) {
			return false, nil
		}
		return matches(f.name)
	}
}

// paginate passes each full page to yield, and returns the blocks that remain.  It stops, and
// returns none, when yield returns false.
func (s filter) paginate(names iter.Seq[found], pageBytes int, yield func(page []string) bool) (last []string, err error) {
	var w protocol.BlockWriter
	takes := s.matcher()
	for f := range names {
		if ok, err := takes(f); err != nil {
			return nil, err
		} else if !ok {
			continue
		}
		w.Add(f.name, f.uri, f.tags)
		if w.Len() >= pageBytes {
			if !yield(w.End()) {
				return nil, nil
			}
			w, takes = protocol.BlockWriter{}, s.matcher() // restart the pattern's time limit, which must not count the client's time
		}
	}
	return w.End(), nil
}

// stream returns the item stream of the pages.
func (s filter) stream(names iter.Seq[found], p *pager) iter.Seq2[any, error] {
	return func(yield func(any, error) bool) {
		defer p.open.Add(-1)
		if p.open.Add(1) > maxPagedLists {
			yield(nil, python.NamingError.New("this node sends %d long lists already: try again later", maxPagedLists))
			return
		}
		last, err := s.paginate(names, p.pageBytes, func(page []string) bool { return yield(page, nil) })
		if err != nil || last != nil {
			yield(last, err)
		}
	}
}

// foundIn goes through the entries in blocks.
func foundIn(blocks []string) iter.Seq[found] {
	return func(yield func(found) bool) {
		protocol.EachRecord(blocks, func(name, uri string, tags []string) bool { return yield(found{name, uri, tags}) })
	}
}
