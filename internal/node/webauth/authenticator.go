// Package webauth authenticates requests to a node's HTTP port, by secret, client certificate or
// session cookie.  It accepts plain and TLS connections on the same port.
package webauth

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/peeraddr"
	"github.com/pyro-cluster/pyro-cluster/internal/node/authn"
)

// Options configure an [Authenticator].
type Options struct {
	// LoginFailed is called for each request or sign-in whose credentials are refused.  It may be nil.
	LoginFailed func(r *http.Request, err error)
	// TLS is the configuration of the Pyro port; nil accepts only plain connections.  Client
	// certificates are optional here, since probes and browsers have none.
	TLS *tls.Config
	// TLSOptional accepts secrets over plain connections from other machines too, as the Pyro port
	// does while a cluster migrates to TLS.
	TLSOptional bool
	// Policy authenticates callers, as on the Pyro port.  Those who lack a credential that it
	// requires are strangers ([acl.Caller]).
	Policy authn.Policy
	// Refused is called for each request that [Authenticator.Handler] refuses for lack of credentials.  It
	// may be nil.
	Refused func(r *http.Request)
	Port    int          // part of the cookie's name, for several nodes on one host
	Logger  *slog.Logger // gets successful and failed sign-ins
}

// Authenticator identifies the caller of each request.  It is safe for concurrent use.
type Authenticator struct {
	opts     Options
	sessions *sessions
}

// New returns an Authenticator without sessions.
func New(opts Options) *Authenticator {
	return &Authenticator{opts: opts, sessions: newSessions()}
}

// Closed reports whether callers must present credentials.
func (a *Authenticator) Closed() bool { return a.opts.Policy.Closed() }

// Guard puts the [acl.Caller] of each request into its context.  Wrong credentials get status 401.
func (a *Authenticator) Guard(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c, err := a.caller(r)
		if err != nil {
			a.reportFailedLogin("HTTP client refused", r, err)
			if r.Header.Get("Authorization") != "" {
				w.Header().Set("WWW-Authenticate", `Basic realm="pyro-cluster"`)
			}
			http.Error(w, err.Error(), http.StatusUnauthorized)
			return
		}
		ctx, cancel := c.identity.UntilRevoked(acl.WithCaller(r.Context(), c.Caller))
		defer cancel()
		next.ServeHTTP(w, r.WithContext(ctx))
	})
}

func (a *Authenticator) reportFailedLogin(message string, r *http.Request, err error) {
	a.opts.Logger.Info(message, "peer", r.RemoteAddr, "error", err)
	if a.opts.LoginFailed != nil {
		a.opts.LoginFailed(r, err)
	}
}

var (
	errPlain  = errors.New("secrets are taken by https only")
	errDenied = errors.New("access denied")
)

// caller is the author of a request, with the identity whose revocation ends its access.
type caller struct {
	acl.Caller
	identity authn.Identity
}

// caller identifies the sender of a request by its session cookie, or by its Authorization header
// and certificate.
func (a *Authenticator) caller(r *http.Request) (caller, error) {
	secret, given := credentials(r)
	if a.opts.Policy.Secret == nil {
		// Clients get their secrets before the nodes require them, and must be served meanwhile.
		secret, given = "", false
	}
	if !given && !mayBeForged(r) {
		if c, ok := a.sessions.find(a.cookie(r)); ok {
			c.Address = r.RemoteAddr
			return c, nil
		}
	}
	c, err := a.authenticate(r, secret, given)
	if errors.Is(err, authn.ErrNoCertificate) || errors.Is(err, authn.ErrNoSecret) {
		return caller{Address: r.RemoteAddr, Stranger: true}, nil // public routes still answer
	}
	return c, err
}

// mayBeForged reports whether a request may be a cross-site request forgery.  At the gateway even a GET
// calls an object, and SameSite does not stop other hosts of the same domain.  Browsers send
// Sec-Fetch-Site only by TLS or to localhost.
func mayBeForged(r *http.Request) bool {
	if !isGateway(r) {
		return false // outside the gateway, a GET changes nothing
	}
	site := r.Header.Get("Sec-Fetch-Site")
	return site != "same-origin" && site != "none"
}

// credentials returns the secret in a request: a bearer token, or basic authentication as name:secret.
func credentials(r *http.Request) (secret string, given bool) {
	if user, password, ok := r.BasicAuth(); ok {
		if user == "" {
			return password, true
		}
		return user + ":" + password, true
	}
	if secret, ok := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer "); ok {
		return secret, true
	}
	return "", false
}

// authenticate applies the policy to the certificate of a request, and to a secret if one is given.
func (a *Authenticator) authenticate(r *http.Request, secret string, given bool) (caller, error) {
	needsTLS := a.opts.TLS != nil && !a.opts.TLSOptional && !OverLoopback(r)
	switch {
	case given && needsTLS && r.TLS == nil:
		return caller{}, errPlain
	case given && a.opts.Policy.Secret == nil:
		return caller{}, errDenied
	}
	presented := authn.Credentials{Secret: secret}
	if r.TLS != nil && len(r.TLS.VerifiedChains) > 0 {
		presented.Certificate = r.TLS.PeerCertificates[0]
	}
	id, err := a.opts.Policy.Authenticate(r.Context(), presented)
	return caller{acl.Caller{Name: id.Name, Address: r.RemoteAddr}, id}, err
}

// OverLoopback reports whether a request has come from a loopback address to a loopback address, and
// so from a program on this machine.
func OverLoopback(r *http.Request) bool {
	dialed, _ := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
	return peeraddr.OverLoopback(r.RemoteAddr, dialed)
}

// Who returns the name of the signed-in user, or "".
func (a *Authenticator) Who(r *http.Request) string {
	c, _ := acl.CallerFrom(r.Context())
	if c.Local {
		return cmp.Or(c.Name, "an administrator of this machine")
	}
	return c.Name
}

// SignIn starts a session and sets its cookie.  secret is a client's secret, or a ticket from
// [Authenticator.Ticket].  The session ends when the client's secret is removed.
func (a *Authenticator) SignIn(w http.ResponseWriter, r *http.Request, secret string) error {
	c, ok := a.sessions.useTicket(secret)
	if !ok {
		var err error
		if c, err = a.authenticate(r, secret, true); err != nil {
			a.reportFailedLogin("sign-in refused", r, err)
			if errors.Is(err, authn.ErrNoCertificate) {
				return errors.New(`this node requires a client certificate, too: use the link that "pyro-cluster cluster page" prints`)
			}
			return err
		}
		if c.Name == "" {
			return errors.New("this secret has no name in front, so it identifies no user")
		}
	}
	a.opts.Logger.Info("signed in", "peer", r.RemoteAddr, "name", c.Name)
	a.setCookie(w, r, a.sessions.begin(c), sessionTTL)
	return nil
}

// SignOut ends the request's session.
func (a *Authenticator) SignOut(w http.ResponseWriter, r *http.Request) {
	a.sessions.end(a.cookie(r))
	a.setCookie(w, r, "", -time.Second)
}

// Ticket returns a single-use token with which a browser can sign in as the caller of ctx, within two
// minutes.
func (a *Authenticator) Ticket(ctx context.Context) (string, error) {
	c, ok := acl.CallerFrom(ctx)
	if !ok {
		return "", errors.New("nobody asks")
	}
	c.Local = c.IsLocal()
	if c.Name == "" && !c.Local { // a session would grant nothing, and could evict another
		return "", errors.New("not authenticated: run this on the node's own machine, or present a secret or a certificate")
	}
	return a.sessions.issue(caller{c, authn.FromContext(ctx)}), nil
}

func (a *Authenticator) cookieName() string { return fmt.Sprintf("pyro-cluster-%d", a.opts.Port) }

func (a *Authenticator) cookie(r *http.Request) string {
	c, err := r.Cookie(a.cookieName())
	if err != nil {
		return ""
	}
	return c.Value
}

func (a *Authenticator) setCookie(w http.ResponseWriter, r *http.Request, value string, lasts time.Duration) {
	// Behind a proxy that ends TLS, only the origin of the form shows that the browser uses it.
	isSecure := r.TLS != nil || strings.HasPrefix(r.Header.Get("Origin"), "https://")
	http.SetCookie(w, &http.Cookie{
		Name: a.cookieName(), Value: value, Path: "/", MaxAge: int(lasts.Seconds()),
		HttpOnly: true, Secure: isSecure, SameSite: http.SameSiteStrictMode,
	})
}
