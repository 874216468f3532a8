package console

import (
	"bytes"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"fmt"
	"html/template"
	"net/http"
	"net/url"
	"sync"
	"time"
	"unicode"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
)

//go:embed assets
var assets embed.FS

//go:embed pages
var pages embed.FS

// functions are the helpers that templates can call.
var functions = template.FuncMap{
	"asset": assetPath, "ago": ago, "in": until, "bytes": size, "number": number, "plural": display.GroupedCount, "rate": rate,
	"clock": clock, "took": duration, "stamp": func(t time.Time) string { return t.Format(time.RFC3339) }, "day": day, "commands": commands,
	"lasted": lasted, "shell": shellCommand, "plain": display.ErrorText, "where": where, "headline": headline, "excerpt": excerpt,
	"seconds": func(s float64) time.Duration { return time.Duration(s) * time.Second },
}

// templates maps each page's file name to its template, which includes the common frame.  They are
// parsed on first use: each garbage collection has to walk them, and most commands show no page.
var templates = sync.OnceValue(func() map[string]*template.Template {
	files, err := pages.ReadDir("pages")
	if err != nil {
		panic(err) // the files are embedded
	}
	frame := template.Must(template.New("frame.html").Funcs(functions).ParseFS(pages, "pages/frame.html", "pages/parts.html"))
	all := map[string]*template.Template{}
	for _, f := range files {
		if name := f.Name(); name != "frame.html" && name != "parts.html" {
			all[name] = template.Must(template.Must(frame.Clone()).ParseFS(pages, "pages/"+name))
		}
	}
	return all
})

// assetPath returns the URL of an asset.  It includes the file's hash, so that browsers can cache
// it indefinitely.
func assetPath(name string) string {
	b, err := assets.ReadFile("assets/" + name)
	if err != nil {
		panic(err) // a template names a missing asset; tests catch that
	}
	sum := sha256.Sum256(b)
	return "/assets/" + name + "?" + hex.EncodeToString(sum[:6])
}

// frame is what all pages have in common.
type frame struct {
	Title string
	Tab   string // the active tab of the navigation
	// Refresh is how often the script asks for the page again.  With 0 it updates only the header.
	Refresh time.Duration
	Self    string // title of this node
	Others  []link // links to the UIs of the other live nodes
	Status  *diagnosis.Status
	Alone   bool // this node has no quorum, so its data may be stale
	Who     string
	MaySign bool // signing in is enabled
	Here    string
	Note    string // flash message
	Error   string // error that replaces the content
	Page    any
}

type link struct{ Text, URL string }

const (
	pageRefresh = 750 * time.Millisecond // refresh interval of live pages
	// namesRefresh is the refresh interval of lists of names, which may need a scan of all names.
	namesRefresh = 2 * time.Second
)

// frame returns the frame of a page for a request.
func (p *Page) frame(r *http.Request, heading, tab string) *frame {
	p.watch.markActive(&p.watch.read)
	f := &frame{Title: heading, Tab: tab, Refresh: pageRefresh, MaySign: p.opts.SignIn != nil, Here: r.URL.RequestURI(), Who: p.who(r)}
	f.Note = p.flashMessages.take(r.URL.Query().Get("note"))
	now := p.watch.clusterState.Load()
	if now == nil {
		f.Status, f.Self = &diagnosis.Status{Summary: "This node is starting"}, "this node"
		return f
	}
	f.Status = p.diagnose(r.Context(), now)
	f.Alone = f.Status.MayFail < 0
	for i := range now.nodes {
		n := &now.nodes[i]
		if n.ID == now.self {
			f.Self = title(n)
			f.Alone = f.Alone || n.Leader == ""
		} else if u := pageOf(r, n); n.Alive && u != "" {
			f.Others = append(f.Others, link{title(n), u})
		}
	}
	return f
}

// pageOf returns the address of another node's page, or "" if it has none.
func pageOf(r *http.Request, n *member) string {
	if n.HTTPAddress == "" {
		return ""
	}
	u := url.URL{Scheme: "http", Host: n.HTTPAddress, Path: "/"}
	if r.TLS != nil {
		u.Scheme = "https"
	}
	return u.String()
}

// show writes a page.
func (p *Page) show(w http.ResponseWriter, status int, file string, f *frame) {
	var b bytes.Buffer
	if err := templates()[file].ExecuteTemplate(&b, "frame.html", f); err != nil {
		p.opts.Logger.Error("web UI: cannot render a page", "file", file, "error", err)
		http.Error(w, "cannot render this page: see the node's log", http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(status)
	w.Write(withoutReordering(b.Bytes()))
}

// withoutReordering replaces the control characters with which a name or an error could reverse or
// break the text around it.  Attributes keep them, because a form must send back the name that it
// was given.
func withoutReordering(page []byte) []byte {
	inTag := false // the templates escape all other angle brackets
	return bytes.Map(func(r rune) rune {
		switch {
		case r == '<', r == '>':
			inTag = r == '<'
		case !inTag && display.Reorders(r):
			return unicode.ReplacementChar
		}
		return r
	}, page)
}

// refuse renders an error page.  It keeps refreshing if the page may yet appear.  A denied request is not
// repeated, since each attempt goes into the audit log.
func (p *Page) refuse(w http.ResponseWriter, r *http.Request, status int, format string, args ...any) {
	f := p.frame(r, http.StatusText(status), "")
	f.Error, f.Refresh = fmt.Sprintf(format, args...), 0
	if r.Method == http.MethodGet && (status == http.StatusServiceUnavailable || status == http.StatusNotFound) {
		f.Refresh = namesRefresh
	}
	p.show(w, status, "error.html", f)
}

func (p *Page) refuseAsStarting(w http.ResponseWriter, r *http.Request) {
	p.refuse(w, r, http.StatusServiceUnavailable, "This node is starting.")
}

// permits reports whether the user may perform an action, and otherwise renders the refusal.  A node that
// does not know the ACL yet has denied nothing.
func (p *Page) permits(w http.ResponseWriter, r *http.Request, action, name string) bool {
	if _, err := p.allowed(r.Context(), action); err != nil {
		p.refuseAsStarting(w, r)
		return false
	}
	err := p.may(r.Context(), action, name)
	if err != nil {
		p.refuse(w, r, http.StatusForbidden, "%v", err)
	}
	return err == nil
}

func (p *Page) notFound(w http.ResponseWriter, r *http.Request) {
	p.refuse(w, r, http.StatusNotFound, "There is no page %s.", r.URL.Path)
}
