package console

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// item is a row of the tree: a name, or a branch with all names that share a prefix.
type item struct {
	Name    string // a branch ends with a dot
	Label   string // the part of Name after the parent's prefix
	Names   int    // number of names in a branch
	Members int    // number of members of an object group
	Alive   int
	Where   string // host:port of a single object
	URI     string
	Lease   bool // the name is held by a lease
	// Replicated says that the name is a replicated Python object, and nothing else.
	Replicated bool
}

// IsBranch reports whether names are below the item.
func (i *item) IsBranch() bool { return i.Names > 0 }

// found is the result of a scan of the names.
type found struct {
	items []item // shared through the cache, so read-only
	names int    // total number of names
	more  bool   // items follow
}

// lookups caches scans of the latest view of the registry, so that users of the same page, and
// refreshes, share one scan.  Only one scan runs at a time, which keeps searches from taking all
// processors.
type lookups struct {
	mu       sync.Mutex // guards what follows
	revision uint64
	known    map[string]found
}

const maxLookups = 100

func (l *lookups) find(v *fsm.View, key string, poll func() ([]item, int, bool)) found {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.known == nil || l.revision != v.Revision() || len(l.known) >= maxLookups {
		l.revision, l.known = v.Revision(), map[string]found{}
	}
	f, ok := l.known[key]
	if !ok {
		f.items, f.names, f.more = poll()
		l.known[key] = f
	}
	return f
}

func (l *lookups) children(v *fsm.View, under, after string) found {
	return l.find(v, fmt.Sprintf("below %q after %q", under, after), func() ([]item, int, bool) { return children(v, under, after, maxItems) })
}

// childrenAmong is children for a user who may not look up all names.  The others appear in no
// branch and in no count.
func (l *lookups) childrenAmong(v *fsm.View, under, after string, allowed func(name string) bool) (f found) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f.items, f.names, f.more = allowedChildren(v, under, after, maxItems, allowed)
	return f
}

func (l *lookups) search(v *fsm.View, text, after string) found {
	return l.find(v, fmt.Sprintf("with %q after %q", text, after), func() ([]item, int, bool) { return search(v, text, after, maxItems, nil) })
}

// searchAmong is search for a user who may not look up all names.  Even the count of the others
// would reveal them, a letter at a time.
func (l *lookups) searchAmong(v *fsm.View, text, after string, allowed func(name string) bool) (f found) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f.items, f.names, f.more = search(v, text, after, maxItems, allowed)
	return f
}

// countAmong counts the names of a user who may not look up all of them.
func (l *lookups) countAmong(v *fsm.View, allowed func(name string) bool) registry {
	l.mu.Lock()
	defer l.mu.Unlock()
	return countNames(v, allowed)
}

// children returns up to limit direct children of the prefix under, starting behind the name after.
// names counts all names with that prefix, and more reports whether further items follow.
func children(v *fsm.View, under, after string, limit int) (items []item, names int, more bool) {
	return allowedChildren(v, under, after, limit, nil)
}

// allowedChildren is children without the names that are not allowed; nil allows all.
func allowedChildren(v *fsm.View, under, after string, limit int, allowed func(name string) bool) (items []item, names int, more bool) {
	entries, n := gather(v.Entries(under), func(e *fsm.Entry) string { return e.Name }, entryItem, under, after, limit+1, allowed)
	groups, m := gather(v.Groups(under), func(g *fsm.Group) string { return g.Name }, groupItem, under, after, limit+1, allowed)
	replicated, k := gather(replicatedOnly(v, under), func(name *string) string { return *name }, replicatedItem, under, after, limit+1, allowed)
	// A branch can have names of all kinds.
	for _, g := range append(groups, replicated...) {
		i, found := slices.BinarySearchFunc(entries, g, compareItems)
		if found {
			entries[i].Names += g.Names
		} else {
			entries = slices.Insert(entries, i, g)
		}
	}
	return entries[:min(len(entries), limit)], n + m + k, len(entries) > limit
}

func compareItems(a, b item) int { return cmp.Compare(a.Name, b.Name) }

// gather returns up to limit items behind the name after, and the total number of names.  all must
// be sorted, so that the names of a branch are adjacent.
func gather[T any](all iter.Seq[T], nameOf func(*T) string, itemOf func(*T) item, under, after string, limit int, allowed func(name string) bool) (items []item, names int) {
	branch, counting := "", false // counting is true if branch is the last element of items
	for x := range all {
		name := nameOf(&x)
		if allowed != nil && !allowed(name) {
			continue
		}
		names++
		if branch != "" && strings.HasPrefix(name, branch) {
			if counting {
				items[len(items)-1].Names++
			}
			continue
		}
		branch = ""
		label := name[len(under):]
		if dot := strings.IndexByte(label, '.'); dot >= 0 {
			label = label[:dot+1]
			branch = name[:len(under)+len(label)]
			name = branch
		}
		counting = name > after && len(items) < limit
		if !counting {
			continue
		}
		i := item{Name: name, Names: 1}
		if branch == "" {
			i = itemOf(&x)
		}
		i.Label = label
		items = append(items, i)
	}
	return items, names
}

func entryItem(e *fsm.Entry) item { return item{Name: e.Name, URI: e.URI, Lease: e.Lease != ""} }

func replicatedItem(name *string) item { return item{Name: *name, Replicated: true} }

// replicatedOnly yields, in order, the replicated objects with a prefix that are neither an entry
// nor a group.
func replicatedOnly(v *fsm.View, prefix string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for t := range v.Topics(naming.ReplicatedPrefix + prefix) {
			name := t.Name[len(naming.ReplicatedPrefix):]
			_, isEntry := v.Entry(name)
			if _, isGroup := v.Group(name); !isEntry && !isGroup && !yield(name) {
				return
			}
		}
	}
}

func groupItem(g *fsm.Group) item {
	x := item{Name: g.Name, Members: len(g.Members)}
	for i := range g.Members {
		if g.Members[i].IsHealthy() {
			x.Alive++
		}
	}
	return x
}

// search returns up to limit matches behind the name after, and the total number of matches.  It
// searches names, tags and addresses, ignoring case.  It omits names that are not allowed; nil
// allows all.
func search(v *fsm.View, text, after string, limit int, allowed func(name string) bool) (items []item, count int, more bool) {
	text = strings.ToLower(text)
	var groups, replicated []item
	add := func(to *[]item, x item) {
		if allowed != nil && !allowed(x.Name) {
			return
		}
		count++
		if x.Name > after && len(*to) <= limit {
			x.Label = x.Name
			*to = append(*to, x)
		}
	}
	for e := range v.Entries("") {
		if has(e.Name, text) || has(e.URI, text) || anyHas(e.Tags, text) {
			add(&items, entryItem(&e))
		}
	}
	for g := range v.Groups("") {
		fits := has(g.Name, text) || anyHas(g.Tags, text)
		for i := 0; i < len(g.Members) && !fits; i++ {
			fits = has(g.Members[i].URI, text) || has(g.Members[i].ID, text)
		}
		if fits {
			add(&groups, groupItem(&g))
		}
	}
	for name := range replicatedOnly(v, "") {
		if has(name, text) {
			add(&replicated, replicatedItem(&name))
		}
	}
	items = slices.Concat(items, groups, replicated)
	slices.SortFunc(items, compareItems)
	return items[:min(len(items), limit)], count, len(items) > limit
}

func has(s, lower string) bool { return strings.Contains(strings.ToLower(s), lower) }

func anyHas(list []string, lower string) bool {
	return slices.ContainsFunc(list, func(s string) bool { return has(s, lower) })
}

// where returns host:port of an address, or "" if it has none.
func where(uri string) string {
	_, at, _ := strings.Cut(uri, "@")
	return at
}
