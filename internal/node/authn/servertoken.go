package authn

import (
	"context"
	"errors"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/auth"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/client/servertoken"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// checkToken checks a token for an audience.  isLate says that the server has kept the token since a handshake
// at which none was needed.  Its age then does not count.
func checkToken(check auth.Check, token, audience string, isLate bool) error {
	check = auth.ForAudience(audience, check)
	asToken := func(ctx context.Context, _ any) error { return check(ctx, map[string]any{"token": token}) }
	if isLate {
		return auth.Recheck(asToken, token)
	}
	return asToken(context.Background(), token)
}

// Verify checks a token that a client has presented to a server.  audience names that server.
func (p Policy) Verify(token, audience string, isLate bool) naming.Authentication {
	if p.Secret == nil {
		return naming.Authentication{}
	}
	err := checkToken(p.Secret, token, audience, isLate)
	if _, hidden := errors.AsType[*auth.Denied](err); hidden {
		return naming.Authentication{Refusal: "the secret is wrong, or the address is not " + audience}
	}
	if err != nil {
		return naming.Authentication{Refusal: err.Error()}
	}
	return naming.Authentication{Verified: true, Name: auth.SecretName(token)}
}

// WithServerTokens is [Policy.ValidateHandshake] that also takes a server token for an object other
// than the node's own services.  To its clients, the node is the server of a replicated object.
// verify checks the vouchers of the nodes' gateways.
func (p Policy) WithServerTokens(
	self func(id string) python.URI,
	verify func(ctx context.Context, token, audience string, isLate bool) (naming.Authentication, error),
) func(ctx context.Context, handshake any) (any, error) {
	return func(ctx context.Context, handshake any) (any, error) {
		object := core.CallInfoFrom(ctx).Object
		_, token := servertoken.Presented(ctx)
		_, vouched := Issuer(token)
		// Clients ask the daemon of any server for the details of an object.
		isService := strings.HasPrefix(object, "Pyro.") && object != "Pyro.Daemon"
		canVerify := p.Secret != nil || vouched
		hasOnlyToken := token != "" && handshake == defaultHandshake
		if isService || !canVerify || !hasOnlyToken {
			return p.ValidateHandshake(ctx, handshake)
		}
		if vouched {
			a, err := verify(ctx, token, self(object).String(), false)
			if err != nil {
				return nil, err
			}
			// The object was registered under another address of this node, or is the callback of a node.
			if !a.Forwarded {
				return p.ValidateHandshake(ctx, handshake)
			}
			core.SetPrincipal(ctx, a.Name)
			core.SetConnValue(ctx, acl.Caller{Name: a.Name, Local: a.Local, Address: core.CallInfoFrom(ctx).Peer.String()})
			return defaultHandshake, nil
		}
		bound := Policy{Secret: auth.ForAudience(self(object).String(), p.Secret), Certificate: p.Certificate}
		return bound.ValidateHandshake(ctx, token)
	}
}
