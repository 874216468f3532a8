// Package authn makes the authentication decision for clients.  The Pyro port, the HTTP port and
// the sign-in form only extract [Credentials] from their protocol and pass them to
// [Policy.Authenticate], so they cannot disagree.  Package acl then authorizes each action.
package authn

import (
	"context"
	"crypto/x509"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/auth"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// Policy says which credentials clients must present.  The zero value admits everybody.
type Policy struct {
	Secret      auth.Check // check of secrets and tokens; nil if none is required
	Certificate bool       // whether a client certificate is required
}

// Closed reports whether clients must present any credentials.
func (p Policy) Closed() bool { return p.Secret != nil || p.Certificate }

// Credentials are what a client presents.
type Credentials struct {
	Secret      string            // secret or token; empty if there is none
	Certificate *x509.Certificate // client certificate that TLS has verified; nil if there is none
}

// Identity is an authenticated client.  The zero value is an anonymous one.
type Identity struct {
	Name string // the secret's name, or else the certificate's; may be empty

	secret string
	check  auth.Check // nil if no secret was required
}

// The refusals of a client that lacks a required credential, as opposed to presenting a wrong one.
var (
	ErrNoCertificate error = &auth.Denied{Reason: "no certificate"}
	ErrNoSecret      error = &auth.Denied{Reason: "no secret"}
)

// Authenticate returns who presents the credentials.  The error's text is fit for the client.
//
// The certificate is checked first, so that a client without one cannot test secrets.
func (p Policy) Authenticate(ctx context.Context, c Credentials) (Identity, error) {
	if p.Certificate && c.Certificate == nil {
		return Identity{}, ErrNoCertificate
	}
	id := Identity{Name: auth.NameOf(c.Certificate)}
	if p.Secret == nil {
		return id, nil
	}
	if c.Secret == "" {
		return Identity{}, ErrNoSecret
	}
	if err := p.Secret(ctx, c.Secret); err != nil {
		return Identity{}, err
	}
	if name := auth.SecretName(c.Secret); name != "" {
		id.Name = name
	}
	id.secret, id.check = c.Secret, p.Secret
	return id, nil
}

// defaultHandshake is what Pyro5 sends in both directions unless the program sets a handshake.
const defaultHandshake = "hello"

// ValidateHandshake is the [core.DaemonOptions].ValidateHandshake that applies the policy.
func (p Policy) ValidateHandshake(ctx context.Context, handshake any) (any, error) {
	id, err := p.Authenticate(ctx, Credentials{Secret: auth.SecretOf(handshake), Certificate: core.CallInfoFrom(ctx).PeerCertificate()})
	if err != nil {
		return nil, err
	}
	core.SetPrincipal(ctx, id.Name)
	core.SetConnValue(ctx, id)
	return defaultHandshake, nil
}

// FromContext returns the client of a served call, as [Policy.ValidateHandshake] identified it.
func FromContext(ctx context.Context) Identity {
	id, _ := core.ConnValue(ctx).(Identity)
	return id
}

// Identify authenticates a client on behalf of the server that audience names (see [Delegate]).  It
// checks only the secret, and leaves certificates to that server.
func (p Policy) Identify(ctx context.Context, secret, audience string) (name string, err error) {
	if p.Secret == nil {
		return "", nil
	}
	id, err := Policy{Secret: auth.ForAudience(audience, p.Secret)}.Authenticate(ctx, Credentials{Secret: secret})
	if err != nil {
		return "", python.SecurityError.New("%v", err)
	}
	return id.Name, nil
}
