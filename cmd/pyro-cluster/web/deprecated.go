// Package web authenticates the requests to a node's HTTP port.
//
// Deprecated: This was a part of the command, and is not a library.  Package server runs a whole node,
// with its HTTP port.
package web

import (
	"crypto/tls"
	"log/slog"

	"github.com/pyro-cluster/pyro-cluster/core/auth"
	"github.com/pyro-cluster/pyro-cluster/internal/node/authn"
	"github.com/pyro-cluster/pyro-cluster/internal/node/webauth"
)

// Options configure a [Door].
//
// Deprecated: See the package comment.
type Options struct {
	TLS    *tls.Config  // configuration of the Pyro port; nil accepts only plain connections
	Secret auth.Check   // check of a client's secret; nil means that there is none
	Closed bool         // whether clients must present a certificate or a secret
	Port   int          // part of the cookie's name, for several nodes on one host
	Logger *slog.Logger // receives successful and failed sign-ins
}

// Door authenticates HTTP requests.
//
// Deprecated: See the package comment.
type Door struct{ *webauth.Authenticator }

// New returns a Door.
//
// Deprecated: See the package comment.
func New(opts Options) *Door {
	policy := authn.Policy{Secret: opts.Secret, Certificate: opts.Closed && opts.Secret == nil}
	return &Door{webauth.New(webauth.Options{TLS: opts.TLS, Policy: policy, Port: opts.Port, Logger: opts.Logger})}
}
