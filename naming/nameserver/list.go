package nameserver

import (
	"context"
	"iter"
	"slices"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

func (s *Server) list(ctx context.Context, args []any) (any, error) {
	if isPyro4(ctx) {
		return s.list4(ctx, args)
	}
	withTags, err := listArgs(args)
	if err != nil {
		return nil, err
	}
	if python.Truth(args[0]) && python.Truth(args[1]) {
		return nil, protocol.TooManyFilters()
	}
	return s.listMatching(ctx, args[0], args[1], withTags)
}

// listMatching returns the names that one of the filters selects, or all.
func (s *Server) listMatching(ctx context.Context, prefix, regex, withTags any) (any, error) {
	if !python.Truth(prefix) && python.Truth(regex) {
		p, err := regexArg(regex)
		if err != nil {
			return nil, err
		}
		return s.listed(ctx, withTags, filter{pattern: &p})
	}
	from := ""
	if python.Truth(prefix) {
		text, err := prefixArg(prefix)
		if err != nil {
			return nil, err
		}
		from = text
	}
	return s.listed(ctx, withTags, filter{prefix: from})
}

func (s *Server) yplookup(ctx context.Context, args []any) (any, error) {
	all, some := args[0], args[1]
	if python.Truth(all) && python.Truth(some) {
		return nil, python.ValueError.New("you can't use meta_all or meta_any at the same time")
	}
	return s.listTagged(ctx, all, some, args[2])
}

// listTagged returns the names that have every tag in all, or at least one tag in some.
func (s *Server) listTagged(ctx context.Context, all, some, withTags any) (any, error) {
	switch {
	case python.Truth(all):
		tags, others, err := searchArg("metadata_all", all)
		if err != nil {
			return nil, err
		}
		hasAll := func(f found) bool { return others == 0 && common(tags, f.tags) == len(tags) }
		return s.listed(ctx, withTags, filter{accept: hasAll, isLookup: true})
	case python.Truth(some):
		tags, _, err := searchArg("metadata_any", some)
		if err != nil {
			return nil, err
		}
		hasSome := func(f found) bool { return common(tags, f.tags) > 0 }
		return s.listed(ctx, withTags, filter{accept: hasSome, isLookup: true})
	}
	return &listing{names: slices.Values[[]found](nil)}, nil
}

// common counts the common elements of two sorted slices without duplicates.
func common(a, b []string) int {
	n := 0
	for len(a) > 0 && len(b) > 0 {
		switch c := strings.Compare(a[0], b[0]); {
		case c < 0:
			a = a[1:]
		case c > 0:
			b = b[1:]
		default:
			n, a, b = n+1, a[1:], b[1:]
		}
	}
	return n
}

// listed returns the selected names that the caller may see.
func (s *Server) listed(ctx context.Context, withTags any, sel filter) (any, error) {
	v, err := s.read(ctx)
	if err != nil {
		return nil, err
	}
	if sel.visible, err = s.guard.visibleNames(ctx); err != nil {
		return nil, err
	}
	names := s.all(v, sel.prefix)
	if sel.isLookup {
		names = s.withReplicatedHere(v, names, sel.accept)
	}
	return sel.answer(ctx, names, withTags, &s.pager)
}

// all yields every name that begins with prefix, sorted.
func (s *Server) all(v *fsm.View, prefix string) iter.Seq[found] {
	var others []found // groups and synthesized names
	for g := range v.Groups(prefix) {
		others = append(others, found{g.Name, pick(&g).URI, g.Tags})
	}
	if replicated := s.replicatedOnly(v, prefix); replicated != nil {
		others = append(others, replicated...)
		slices.SortFunc(others, func(a, b found) int { return strings.Compare(a.name, b.name) })
	}
	if strings.HasPrefix(protocol.ObjectID, prefix) {
		at, _ := slices.BinarySearchFunc(others, protocol.ObjectID, func(f found, id string) int { return strings.Compare(f.name, id) })
		others = slices.Insert(others, at, s.own())
	}
	return func(yield func(found) bool) {
		rest := others
		for e := range v.Entries(prefix) {
			for ; len(rest) > 0 && rest[0].name < e.Name; rest = rest[1:] {
				if !yield(rest[0]) {
					return
				}
			}
			if !yield(found{e.Name, e.URI, e.Tags}) {
				return
			}
		}
		for _, f := range rest {
			if !yield(f) {
				return
			}
		}
	}
}

// listing is the dict that list and yplookup return, in the order of the names.
type listing struct {
	names    iter.Seq[found] // yields the same names each time
	withTags bool
	blocks   []string // the same names, for a caller that has asked for [protocol.InBlocks]
	pyro4    bool     // the caller is a program of Pyro4
}

// MarshalPython implements [python.Marshaler].
func (l *listing) MarshalPython() (any, error) {
	d := python.Dict{}
	for f := range l.names {
		var value any = f.uri
		if l.withTags {
			value = python.Tuple{f.uri, tagsFor(l.pyro4, f.tags)}
		}
		d = append(d, python.Pair{Key: f.name, Value: value})
	}
	return d, nil
}

// WriteMsgpack implements [python.MsgpackMarshaler].
func (l *listing) WriteMsgpack(w *python.MsgpackWriter) {
	if l.blocks != nil {
		l.writeBlocks(w)
		return
	}
	count, bytes := 0, 5
	for f := range l.names {
		count++
		bytes += len(f.name) + len(f.uri) + 2*6
		for _, tag := range f.tags {
			bytes += len(tag) + 5
		}
	}
	w.Grow(bytes)
	w.Dict(count)
	for f := range l.names {
		w.Text(f.name)
		if !l.withTags {
			w.Text(f.uri)
			continue
		}
		w.List(2)
		w.Text(f.uri)
		w.List(len(f.tags))
		for _, tag := range f.tags {
			w.Text(tag)
		}
	}
}

func (l *listing) writeBlocks(w *python.MsgpackWriter) {
	w.Grow(len(l.blocks) * protocol.BlockBytes * 9 / 8)
	w.List(len(l.blocks))
	for _, block := range l.blocks {
		w.Text(block)
	}
}
