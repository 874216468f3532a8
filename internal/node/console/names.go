package console

import (
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// Bounds of a page of names.
const (
	maxItems  = 100 // items per branch, or per page of search results
	maxOpen   = 50  // open branches
	maxSearch = 200 // bytes
)

// namesPage is the tree of names, or what a search has found.
type namesPage struct {
	Query   string
	Under   string
	Path    []link // breadcrumb links to Under
	Count   int    // names found, or below Under
	Items   []treeItem
	First   string // address of the first page of items; empty on that page
	More    string // address of the next page
	HasNone bool   // there is no name at all
}

// treeItem is an item, with its children if it is open.
type treeItem struct {
	item
	Before, Match, After string // the label, split around the search match
	URL                  string
	Toggle               string // address of the same page with this branch open, or closed
	Open                 bool
	Items                []treeItem
	More                 bool // true if only the branch's own page has the remaining items
}

// Silent returns how many members of a group are unreachable.
func (i *item) Silent() int { return i.Members - i.Alive }

func (p *Page) showNames(w http.ResponseWriter, r *http.Request) {
	frame := p.frame(r, "Names", "names")
	n := p.current()
	allowed, err := p.allowed(r.Context(), "lookup")
	if n == nil || err != nil {
		p.refuseAsStarting(w, r)
		return
	}
	v, query := n.LocalView(), r.URL.Query()
	t := &tree{page: p, allowed: allowed, request: r, view: v, query: query, open: query["open"][:min(len(query["open"]), maxOpen)]}
	names := &namesPage{Query: searchText(query), Under: query.Get("under")}
	after := query.Get("after")
	var f found
	switch {
	case names.Query != "" && allowed("*"):
		f = p.lookups.search(v, names.Query, after)
	case names.Query != "":
		f = p.lookups.searchAmong(v, names.Query, after, allowed)
	default:
		f, names.Path = t.children(names.Under, after), pathTo(names.Under)
	}
	names.Count, names.Items = f.names, t.items(f.items, 0)
	names.HasNone = v.Count() == 0 && f.names == 0 && allowed("*")
	if after != "" {
		names.First = t.with("after")
	}
	if f.more && len(names.Items) > 0 {
		names.More = t.with("after", names.Items[len(names.Items)-1].Name)
	}
	if names.Query != "" {
		for i := range names.Items {
			names.Items[i].mark(names.Query)
		}
	}
	frame.Page, frame.Refresh = names, namesRefresh
	p.show(w, http.StatusOK, "names.html", frame)
}

// pathTo returns links to a branch and its ancestors.
func pathTo(under string) []link {
	path := []link{{"All names", "/names"}}
	for end := range len(under) {
		if under[end] == '.' {
			begin := strings.LastIndexByte(under[:end], '.') + 1
			path = append(path, link{under[begin : end+1], "/names?" + url.Values{"under": {under[:end+1]}}.Encode()})
		}
	}
	return path
}

// tree makes the items of a page.
type tree struct {
	page    *Page
	allowed func(name string) bool
	request *http.Request
	view    *fsm.View
	query   url.Values
	open    []string
}

// children returns the items below a prefix, made of the names that the user may look up.
func (t *tree) children(under, after string) found {
	if t.allowed("*") {
		return t.page.lookups.children(t.view, under, after)
	}
	return t.page.lookups.childrenAmong(t.view, under, after, t.allowed)
}

// with returns the address of the page with other values of one parameter.
func (t *tree) with(key string, values ...string) string {
	q := url.Values{}
	maps.Copy(q, t.query)
	delete(q, "note")
	delete(q, key)
	if len(values) > 0 {
		q[key] = values
	}
	if len(q) == 0 {
		return t.request.URL.Path
	}
	return t.request.URL.Path + "?" + q.Encode()
}

func (t *tree) items(items []item, depth int) []treeItem {
	all := make([]treeItem, 0, len(items))
	for _, x := range items {
		i := treeItem{item: x, Before: x.Label}
		if !x.IsBranch() {
			i.Where, i.URL = where(x.URI), nameURL(x.Name)
			all = append(all, i)
			continue
		}
		i.URL = "/names?" + url.Values{"under": {x.Name}}.Encode()
		i.Open = slices.Contains(t.open, x.Name) && depth < maxOpen
		if i.Open {
			below := t.children(x.Name, "")
			i.Items, i.More = t.items(below.items, depth+1), below.more
			i.Toggle = t.with("open", slices.DeleteFunc(slices.Clone(t.open), func(s string) bool { return s == x.Name })...)
		} else {
			i.Toggle = t.with("open", append(slices.Clone(t.open), x.Name)...)
		}
		all = append(all, i)
	}
	return all
}

// mark splits the label around the search text, for highlighting.
func (i *treeItem) mark(text string) {
	// Lowercasing can change byte lengths, and so shift the offset.  In that case nothing is
	// highlighted.
	at := strings.Index(strings.ToLower(i.Label), strings.ToLower(text))
	if end := at + len(text); at >= 0 && end <= len(i.Label) && strings.EqualFold(i.Label[at:end], text) {
		i.Before, i.Match, i.After = i.Label[:at], i.Label[at:end], i.Label[end:]
	}
}

func nameURL(name string) string { return "/name?" + url.Values{"name": {name}}.Encode() }
