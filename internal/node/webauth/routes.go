package webauth

import (
	"net/http"
	"net/url"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/acl"
)

// Route is a pattern of [http.ServeMux] and its handler.
type Route struct {
	Pattern string
	Public  bool // whether unauthenticated callers reach the handler
	Handler http.Handler
}

// Handler serves the routes.  It authenticates each request, and refuses unauthenticated callers
// before the handler of a route that is not public runs.
func (a *Authenticator) Handler(routes []Route) http.Handler {
	mux := http.NewServeMux()
	for _, route := range routes {
		mux.HandleFunc(route.Pattern, func(w http.ResponseWriter, r *http.Request) {
			if c, _ := acl.CallerFrom(r.Context()); c.Stranger && !route.Public {
				a.refuse(w, r)
				return
			}
			route.Handler.ServeHTTP(w, r)
		})
	}
	return a.Guard(mux)
}

// refuse answers an unauthenticated request.  Browsers are sent to the sign-in form.
func (a *Authenticator) refuse(w http.ResponseWriter, r *http.Request) {
	if a.opts.Refused != nil {
		a.opts.Refused(r)
	}
	if r.Method == http.MethodGet && !isGateway(r) && strings.Contains(r.Header.Get("Accept"), "text/html") {
		http.Redirect(w, r, "/sign-in?"+url.Values{"next": {r.URL.RequestURI()}}.Encode(), http.StatusSeeOther)
		return
	}
	var required []string
	if a.opts.Policy.Certificate {
		required = append(required, "a client certificate")
	}
	if a.opts.Policy.Secret != nil {
		required = append(required, "a secret")
	}
	http.Error(w, "403 Forbidden - sign in first, or send "+strings.Join(required, " and "), http.StatusForbidden)
}

func isGateway(r *http.Request) bool { return strings.HasPrefix(r.URL.Path, "/pyro/") }
