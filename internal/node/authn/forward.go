package authn

import (
	"context"
	"maps"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/auth"
)

// Forward removes a client's named secret or token from the handshake that next sends to object
// servers.  Whoever may register a name chooses that server, and could impersonate the client.
func (p Policy) Forward(next acl.ForwardFunc) acl.ForwardFunc {
	if p.Secret == nil {
		return next
	}
	return func(ctx context.Context, v *core.Visitor) (core.Forwarder, error) {
		v.SetHandshake(p.withoutNamedSecret(v.Handshake(), FromContext(ctx)))
		return next(ctx, v)
	}
}

func (p Policy) withoutNamedSecret(handshake any, id Identity) any {
	isNamedSecret := func(value any) bool {
		secret := auth.SecretOf(value)
		return auth.SecretName(secret) != "" && (secret == id.secret || auth.Recheck(p.Secret, secret) == nil)
	}
	dict, ok := handshake.(map[string]any)
	if !ok {
		if isNamedSecret(handshake) {
			return defaultHandshake
		}
		return handshake
	}
	dict = maps.Clone(dict)
	maps.DeleteFunc(dict, func(key string, value any) bool { return (key == "secret" || key == "token") && isNamedSecret(value) })
	return dict
}
