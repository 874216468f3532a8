package gateway

import (
	"bytes"
	"cmp"
	"context"
	_ "embed"
	"fmt"
	"html/template"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/naming"
)

const (
	maxListed     = 20          // objects on the index page; each is queried for its metadata
	listedTimeout = time.Second // limit for the whole index page
)

//go:embed home.html
var homeText string

var homePage = template.Must(template.New("home").Parse(homeText))

// listed is an object on the page.
type listed struct {
	Name       string
	Address    string // relative to the page
	About      string
	Methods    []string
	Attributes []string
	Trouble    string // error in fetching its metadata
}

// serveHome answers with the page that lists the objects.
func (g *Gateway) serveHome(w http.ResponseWriter, r *http.Request) error {
	ctx, cancel := context.WithTimeout(r.Context(), listedTimeout)
	defer cancel()
	objects, more, err := g.list(ctx)
	if err != nil {
		return &refusal{http.StatusServiceUnavailable, fmt.Sprintf("no answer from the name server: %v", err)}
	}
	var asking sync.WaitGroup
	for i := range objects {
		asking.Go(func() { g.ask(ctx, &objects[i]) })
	}
	asking.Wait()
	var page bytes.Buffer
	if err := homePage.Execute(&page, map[string]any{"Objects": objects, "More": more, "Expose": g.opts.Expose, "Example": exampleOf(objects)}); err != nil {
		return err
	}
	w.Header().Set("Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'")
	send(w, http.StatusOK, "text/html; charset=utf-8", page.Bytes())
	return nil
}

// list returns the first objects that the client may see, in the order of their names, and whether
// there are more.
func (g *Gateway) list(ctx context.Context) (objects []listed, more bool, err error) {
	entries, err := g.names.List(ctx, naming.Query{Regex: g.opts.Expose})
	if err != nil {
		return nil, false, err
	}
	var names []string
	for name := range entries {
		names = append(names, name)
	}
	slices.Sort(names) // a stock name server has an order of its own
	for _, name := range names {
		if !g.allowed(ctx, name, AboutObject) {
			continue
		}
		if len(objects) == maxListed {
			return objects, true, nil
		}
		objects = append(objects, listed{Name: name, Address: "./" + url.PathEscape(name) + "/"})
	}
	return objects, false, nil
}

// ask fetches the metadata of an object.
func (g *Gateway) ask(ctx context.Context, l *listed) {
	o, err := g.objects.enter(ctx, l.Name)
	if err == nil {
		defer g.objects.leave(o)
		var d *description
		if d, err = o.describe(ctx, AboutObject); err == nil {
			l.Methods, l.Attributes = d.Methods, d.Attrs
			l.About, _, _ = strings.Cut(strings.TrimSpace(cmp.Or(d.details.Doc, d.details.Class)), "\n")
			return
		}
	}
	l.Trouble = err.Error()
}

// exampleOf returns the address of a method to try.
func exampleOf(objects []listed) string {
	for _, o := range objects {
		if len(o.Methods) > 0 {
			return "/pyro/" + o.Name + "/" + o.Methods[0]
		}
	}
	return "/pyro/http.name/method?argument=value"
}
