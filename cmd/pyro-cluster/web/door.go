// Package web is the door of a node's HTTP port: it takes plain connections and TLS on one port,
// finds out who makes a request, and lets people sign in.
package web

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/core/auth"
)

// Options set up a [Door].
type Options struct {
	// TLS is that of the port for Pyro's clients; nil takes plain connections alone.  A client may
	// show a certificate and need not, since probes and browsers have none.
	TLS *tls.Config
	// Secret checks the secret of a client, as the port for Pyro's clients does.  Nil means that
	// there is none.
	Secret auth.Check
	// Closed says that Pyro's clients have to show a certificate or a secret.  Then those who have
	// shown none here are strangers ([acl.Caller]).
	Closed bool
	Port   int          // tells the cookies of several nodes on one host apart
	Logger *slog.Logger // gets successful and failed sign-ins
}

// Door says who makes requests.  It is safe for concurrent use.
type Door struct {
	opts     Options
	sessions *sessions
}

// New returns a door.
func New(opts Options) *Door {
	return &Door{opts: opts, sessions: newSessions()}
}

// Guard puts the [acl.Caller] of each request into its context.  Whoever shows wrong credentials
// gets status 401.
func (d *Door) Guard(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c, err := d.caller(r)
		if err != nil {
			d.opts.Logger.Info("HTTP client refused", "peer", r.RemoteAddr, "error", err)
			if r.Header.Get("Authorization") != "" {
				w.Header().Set("WWW-Authenticate", `Basic realm="pyro-cluster"`)
			}
			http.Error(w, err.Error(), http.StatusUnauthorized)
			return
		}
		next.ServeHTTP(w, r.WithContext(acl.WithCaller(r.Context(), c)))
	})
}

var (
	errPlain  = errors.New("secrets are taken by https only")
	errDenied = errors.New("access denied")
)

// caller finds out who makes a request: by the Authorization header, a session cookie, or
// a certificate.
func (d *Door) caller(r *http.Request) (acl.Caller, error) {
	if secret, given := credentials(r); given {
		return d.bySecret(r, secret)
	}
	if c, ok := d.sessions.find(d.cookie(r)); ok && !mayBeForged(r) {
		c.Address = r.RemoteAddr
		return c, nil
	}
	c := acl.Caller{Address: r.RemoteAddr}
	if r.TLS != nil && len(r.TLS.VerifiedChains) > 0 && d.opts.Secret == nil { // which Pyro's clients need as well
		c.Name = auth.NameOf(r.TLS.PeerCertificates[0])
		return c, nil
	}
	c.Stranger = d.opts.Closed
	return c, nil
}

// mayBeForged reports whether a request of a browser may call an object for a page of somebody
// else.  A GET does that, too, and pages of other hosts in the same domain send the cookie along.
// Browsers say where a request comes from if they reach the node by TLS or as localhost.
func mayBeForged(r *http.Request) bool {
	if !strings.HasPrefix(r.URL.Path, "/pyro/") {
		return false // no GET changes anything there
	}
	site := r.Header.Get("Sec-Fetch-Site")
	return site != "same-origin" && site != "none"
}

// credentials returns the secret in a request: a bearer token, or name and password as the name in
// front of a secret.
func credentials(r *http.Request) (secret string, given bool) {
	if user, password, ok := r.BasicAuth(); ok {
		if user == "" {
			return password, true
		}
		return user + ":" + password, true
	}
	return strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
}

// bySecret returns the caller that a secret identifies.
func (d *Door) bySecret(r *http.Request, secret string) (acl.Caller, error) {
	c := acl.Caller{Address: r.RemoteAddr}
	switch {
	case d.opts.TLS != nil && r.TLS == nil && !isLoopback(r.RemoteAddr):
		return c, errPlain
	case d.opts.Secret == nil || d.opts.Secret(r.Context(), secret) != nil:
		return c, errDenied
	}
	c.Name = auth.SecretName(secret)
	return c, nil
}

func isLoopback(address string) bool {
	a, err := netip.ParseAddrPort(address)
	return err == nil && a.Addr().Unmap().IsLoopback()
}

// Who returns the name of the signed-in user, or "".
func (d *Door) Who(r *http.Request) string {
	c, _ := acl.CallerFrom(r.Context())
	if c.Local {
		return cmp.Or(c.Name, "an administrator of this machine")
	}
	return c.Name
}

// SignIn remembers who makes the request, by a cookie.  Secret is that of a client, or a ticket of
// [Door.Ticket].
func (d *Door) SignIn(w http.ResponseWriter, r *http.Request, secret string) error {
	c, ok := d.sessions.useTicket(secret)
	if !ok {
		var err error
		if c, err = d.bySecret(r, secret); err != nil {
			d.opts.Logger.Info("sign-in refused", "peer", r.RemoteAddr, "error", err)
			return err
		}
		if c.Name == "" {
			return errors.New("this secret has no name in front, so nobody can tell who you are")
		}
	}
	d.opts.Logger.Info("signed in", "peer", r.RemoteAddr, "name", c.Name)
	d.setCookie(w, r, d.sessions.begin(c), sessionTime)
	return nil
}

// SignOut forgets who makes the request.
func (d *Door) SignOut(w http.ResponseWriter, r *http.Request) {
	d.sessions.end(d.cookie(r))
	d.setCookie(w, r, "", -time.Second)
}

// Ticket returns a text with which a browser can sign in once, within two minutes, as the caller of
// ctx.
func (d *Door) Ticket(ctx context.Context) (string, error) {
	c, ok := acl.CallerFrom(ctx)
	if !ok {
		return "", errors.New("nobody asks")
	}
	if c.Local = c.IsLocal(); c.Name == "" && !c.Local { // a session would change nothing but end that of somebody else
		return "", errors.New("nobody knows who you are: run this on the node's own machine, or show a secret or a certificate")
	}
	return d.sessions.issue(c), nil
}

func (d *Door) cookieName() string { return fmt.Sprintf("pyro-cluster-%d", d.opts.Port) }

func (d *Door) cookie(r *http.Request) string {
	c, err := r.Cookie(d.cookieName())
	if err != nil {
		return ""
	}
	return c.Value
}

func (d *Door) setCookie(w http.ResponseWriter, r *http.Request, value string, lasts time.Duration) {
	http.SetCookie(w, &http.Cookie{
		Name: d.cookieName(), Value: value, Path: "/", MaxAge: int(lasts.Seconds()),
		HttpOnly: true, Secure: r.TLS != nil, SameSite: http.SameSiteStrictMode,
	})
}
