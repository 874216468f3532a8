package console

import (
	"net/http"
	"net/url"
	"strings"
)

// list is one page of a table that is sorted by name, and has a search field.
type list[Row any] struct {
	Query       string
	Rows        []Row
	First, More string // URLs of the first and the next page; empty if this is the first or the last

	url         *url.URL
	after, last string // names of the last rows of the previous page and of this one
}

func newList[Row any](r *http.Request) list[Row] {
	query := r.URL.Query()
	l := list[Row]{Query: searchText(query), url: r.URL, after: query.Get("after")}
	if l.after != "" {
		l.First = l.With("after", "")
	}
	return l
}

func searchText(query url.Values) string {
	text := strings.TrimSpace(query.Get("q"))
	return text[:min(len(text), maxSearch)]
}

// matches reports whether a name contains the search text, in any case.
func (l *list[Row]) matches(name string) bool {
	return strings.Contains(strings.ToLower(name), strings.ToLower(l.Query))
}

// add keeps a row if it is on this page.  Rows must be added in the order of their names.
func (l *list[Row]) add(name string, row Row) {
	switch {
	case name <= l.after:
	case len(l.Rows) < maxItems:
		l.Rows, l.last = append(l.Rows, row), name
	case l.More == "":
		l.More = l.With("after", l.last)
	}
}

// With returns the URL of the first page with one parameter set, or removed if value is empty.
func (l *list[Row]) With(key, value string) string {
	query := l.url.Query()
	query.Del("after")
	query.Del(key)
	if value != "" {
		query.Set(key, value)
	}
	return (&url.URL{Path: l.url.Path, RawQuery: query.Encode()}).String()
}
