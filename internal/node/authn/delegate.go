package authn

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/auth"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/servedcall"
	"github.com/pyro-cluster/pyro-cluster/internal/client/servertoken"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// Delegate returns a [core.DaemonOptions].ValidateHandshake for a server that has only its own
// secret, such as an agent host: the nodes authenticate its clients.  self returns the URI under
// which the server is registered, which is the audience of its clients' tokens ([ForServer]).
func Delegate(nodes *naming.Client, self func() python.URI) func(ctx context.Context, handshake any) (any, error) {
	return auth.Require(func(ctx context.Context, handshake any) error {
		name, err := nodes.Identify(ctx, auth.SecretOf(handshake), self().String())
		if e, ok := errors.AsType[*python.Exception](err); ok && e.Is(python.SecurityError) {
			return errors.New(e.Text())
		}
		if err != nil {
			return fmt.Errorf("the nodes could not verify the secret: %w", err)
		}
		core.SetPrincipal(ctx, name)
		return nil
	}, auth.Named)
}

// ForServer adapts the options for connections to nodes to a server that uses [Delegate].  It
// replaces a named secret by tokens that are valid for that server only, so the server cannot
// impersonate the client elsewhere.  An unnamed secret is shared, and is sent as it is.
func ForServer(opts core.ProxyOptions, server python.URI) (core.ProxyOptions, error) {
	secret := servertoken.CurrentSecret(context.Background(), opts)
	name := auth.SecretName(secret)
	if name == "" {
		return opts, nil
	}
	_, key, _ := strings.Cut(secret, ":")
	signer := auth.Signer{Name: name, Key: []byte(key)}
	if _, err := signer.Token(); err != nil {
		return core.ProxyOptions{}, err
	}
	opts.Handshake, opts.Credentials = nil, func(context.Context) (any, error) { return signer.TokenFor(server.String()) }
	return opts, nil
}

// Validator is a [core.DaemonOptions].ValidateHandshake.
type Validator = func(ctx context.Context, handshake any) (any, error)

// OrServerToken extends the validator of a server that has the secrets of its clients, such as a
// keeper.  It also admits a client whose server token is bound to the address that it has reached,
// or to that port at one of hosts.
func OrServerToken(validate Validator, hosts ...string) Validator {
	check := func(ctx context.Context, token any) error {
		_, err := validate(ctx, token)
		return err
	}
	return func(ctx context.Context, handshake any) (any, error) {
		answer, err := validate(ctx, handshake)
		_, token := servertoken.Presented(ctx)
		dialed, isTCP := servedcall.DialedAddr(ctx).(*net.TCPAddr)
		if err == nil || token == "" || !isTCP {
			return answer, err
		}
		for _, host := range append([]string{dialed.IP.String()}, hosts...) {
			self := python.URI{Protocol: "PYRO", Object: core.CallInfoFrom(ctx).Object, Host: host, Port: dialed.Port}
			if auth.ForAudience(self.String(), check)(ctx, token) == nil {
				return defaultHandshake, nil
			}
		}
		return nil, err
	}
}
