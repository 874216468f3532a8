package console

import (
	"net/http"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/internal/node/webauth"
)

// signPage is the sign-in form.
type signPage struct {
	Next   string
	Ticket string // the ticket of a sign-in link; empty if the user types a secret
	Plain  bool   // the secret would cross a network without TLS
	Failed string
}

// showSignIn shows the sign-in form.  A link with a ticket still needs a click, so that a program
// that previews links, such as a chat client, does not use up the ticket.
func (p *Page) showSignIn(w http.ResponseWriter, r *http.Request) {
	p.askSecret(w, r, http.StatusOK, r.URL.Query().Get("next"), "")
}

func (p *Page) askSecret(w http.ResponseWriter, r *http.Request, status int, next, failed string) {
	if p.opts.SignIn == nil {
		p.refuse(w, r, http.StatusNotFound, "Sign-in is disabled on this node.")
		return
	}
	f := p.frame(r, "Sign in", "")
	f.Here = localPath(next) // keeps the destination in the frame's own "Sign in" link
	f.Refresh, f.Page = 0, &signPage{
		Next: localPath(next), Ticket: r.URL.Query().Get("ticket"), Plain: r.TLS == nil && !webauth.OverLoopback(r), Failed: failed,
	}
	p.show(w, status, "sign-in.html", f)
}

func (p *Page) signIn(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, maxForm)
	next := localPath(r.PostFormValue("next"))
	if p.opts.SignIn == nil {
		p.askSecret(w, r, http.StatusNotFound, next, "")
		return
	}
	if err := p.opts.SignIn(w, r, r.PostFormValue("secret")); err != nil {
		failed := err.Error()
		if r.PostForm.Has("link") {
			failed = "This link is no longer valid. It works once, within two minutes, and only until the node restarts."
		}
		p.askSecret(w, r, http.StatusForbidden, next, failed)
		return
	}
	http.Redirect(w, r, next, http.StatusSeeOther)
}

func (p *Page) signOut(w http.ResponseWriter, r *http.Request) {
	if p.opts.SignOut != nil {
		p.opts.SignOut(w, r)
	}
	http.Redirect(w, r, "/", http.StatusSeeOther)
}

// localPath returns a path on this node whatever next is, which prevents an open redirect.
func localPath(next string) string {
	if !strings.HasPrefix(next, "/") || strings.HasPrefix(next, "//") || strings.ContainsAny(next, "\\\r\n\t") {
		return "/"
	}
	return next
}
